import { expect, test } from 'vitest'
import type { RedisServer } from '../../../scripts/redis-server.mjs'
import type { HeldLock, Locksmith } from '../../../src/index.js'
import { stepClockBack } from '../../support/faults/stepped-clock.js'
import { abortedBefore, endOf } from '../../support/faults/watch.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { startIndependents } from '../../support/servers/independents.js'
import { settles } from '../../support/util/settles.js'
import { eventually, until } from '../../support/util/until.js'

/** Q1 to Q7: several independent servers, some of which are dead, hung, slow or empty. */

const at = (servers: readonly RedisServer[], index: number): RedisServer => servers[index] as RedisServer

/** Each in turn takes the lock, with a larger token; nobody meets another. */
async function takeTurns(locksmiths: readonly Locksmith[], name: string, rounds: number): Promise<void> {
  let inside = 0
  let last = 0
  const turn = async (lock: HeldLock) => {
    inside += 1
    expect([inside, lock.state]).toEqual([1, 'held'])
    expect(lock.fencingToken).toBeGreaterThan(last)
    last = lock.fencingToken
    await new Promise((resolve) => setImmediate(resolve))
    inside -= 1
  }
  await Promise.all(
    locksmiths.map(async (locksmith) => {
      for (let round = 0; round < rounds; round++) await locksmith.using(name, { waitMs: 15_000 }, turn)
    }),
  )
}

test('with two of five servers gone, locking goes on; with three, it stops until one is back', async ({ skip }) => {
  const { servers, make } = await startIndependents(5, skip)
  const [one, other] = [make(), make()]
  await takeTurns([one, other], 'before', 3)
  await at(servers, 0).kill()
  await at(servers, 1).pause()
  await takeTurns([one, other], 'less', 5)

  const held = await one.acquire('held', { ttlMs: 3_000 })
  await at(servers, 2).kill()
  // Which servers are silent is known after a second at most.
  const error = await settles(errorOf(other.acquire('none', { waitMs: 2_000 })))
  expect(error.code).toBe('LOCK_UNAVAILABLE')
  // Every server that does not answer, with its own reason.
  for (const index of [0, 2]) expect(error.message).toContain(`${at(servers, index).host}:${at(servers, index).port}: `)
  // No renewal has got through since.
  const lost = abortedBefore(held.signal, endOf(performance.now() + held.remainingMs, 3_000))
  await expect(other.tryAcquire('held')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await lost).toMatchObject({ code: 'LOCK_LOST' })

  at(servers, 1).resume()
  // Three answer again, and none of them has forgotten anything.
  await takeTurns([one, other], 'after', 3)
})

test('a majority of an even number is more than a half', async ({ skip }) => {
  const { servers, make } = await startIndependents(4, skip)
  const [one, other] = [make(), make()]
  await takeTurns([one, other], 'four of four', 1)
  await at(servers, 3).kill()
  await takeTurns([one, other], 'three of four', 3)
  await at(servers, 2).kill()
  await expect(one.acquire('two of four', { waitMs: 500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

test('messages that are lost cost a check, and no grant', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const { proxies, nodes } = await group.proxied()
  const [one, other] = [group.make(), group.make({ nodes })]
  const held = await one.acquire('deaf')
  const waiting = other.acquire('deaf', { waitMs: 15_000 })
  await waitersOf(one, 'deaf')
  for (const proxy of proxies) proxy.dropPushes()
  await held.release()
  expect((await waiting).fencingToken).toBeGreaterThan(held.fencingToken)
})

test.for([2, 3])('a vote that is split between %d settles: nobody keeps what is no majority', async (count, { skip }) => {
  const group = await startIndependents(count, skip)
  const locksmiths: Locksmith[] = []
  for (const near of group.servers.keys()) {
    const { proxies, nodes } = await group.proxied()
    const locksmith = group.make({ nodes })
    await takeTurns([locksmith], 'warm', 1)
    // Each has the first word with a server of its own.
    for (const [index, proxy] of proxies.entries()) if (index !== near) proxy.delay({ toServerMs: 30 })
    locksmiths.push(locksmith)
  }
  for (let round = 0; round < 5; round++) await settles(takeTurns(locksmiths, 'split', 1))
})

test('one of three is slow, then comes and goes, then is silent: nobody waits for it', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const { proxies, nodes } = await group.proxied()
  const locksmith = group.make({ nodes })
  await locksmith.using('on', () => {})
  const third = proxies[2] as (typeof proxies)[number]
  const lockTimes = async (times: number) => {
    for (let i = 0; i < times; i++) await locksmith.using('on', () => {})
  }
  // A round trip to the third takes 1,400 ms, so waiting for it each time would exceed the deadline.
  third.delay(700)
  await settles(lockTimes(20))
  third.delay(0)
  for (let i = 0; i < 5; i++) {
    third.cut()
    await lockTimes(10)
  }
  third.blackHole()
  await settles(lockTimes(20))
})

test('their clocks are seconds apart: locks stand for as long as was asked for, and tokens grow', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const [one, other] = [make(), make()]
  const ttlMs = 20_000
  const held = await one.acquire('apart', { ttlMs })
  const waiting = other.acquire('apart', { ttlMs, waitMs: 15_000 })
  await waitersOf(one, 'apart')
  const apart = () => Promise.all([-5_000, 0, 5_000].map((byMs, i) => stepClockBack(at(servers, i), '__halocksmith:{apart}', byMs, true)))
  await apart()
  await held.extend()
  expect(held.state).toBe('held')
  expect(held.remainingMs).toBeGreaterThan(ttlMs - 5_000)
  expect(held.remainingMs).toBeLessThanOrEqual(ttlMs)
  expect(await make().tryAcquire('apart')).toBeNull()
  await held.release()
  const next = await waiting
  await apart()
  await next.extend()
  expect(await next.release()).toEqual({ released: true })
  const last = await one.acquire('apart')
  expect([next.fencingToken > held.fencingToken, last.fencingToken > next.fencingToken]).toEqual([true, true])
})

test('of three servers two come free: it is acquired without polling', async ({ skip }) => {
  const { nodes, make } = await startIndependents(3, skip)
  const waiter = make()
  await (await waiter.acquire('warm')).release()
  await stopPolling()
  const holders = await Promise.all(nodes.map((node) => make({ nodes: [node] }).acquire('ghost')))
  const waiting = waiter.acquire('ghost')
  await waitersOf(waiter, 'ghost')
  await Promise.all(holders.slice(0, 2).map((held) => held.release()))
  expect((await settles(waiting)).state).toBe('held')
})

test('the same when the leases on two of them end', async ({ skip }) => {
  const { nodes, make } = await startIndependents(3, skip)
  const waiter = make()
  await (await waiter.acquire('warm')).release()
  await stopPolling()
  const endless = [60_000, 1_500, 1_500]
  await Promise.all(nodes.map((node, i) => make({ nodes: [node] }).acquire('ghost', { ttlMs: endless[i] as number, autoExtend: false })))
  expect((await settles(waiter.acquire('ghost'))).state).toBe('held')
})

test('a server that comes back empty does not vote until its longest possible lease is over', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const [one, other] = [make(), make()]
  await takeTurns([one, other], 'warm', 1)
  await at(servers, 2).pause()
  const held = await one.acquire('held', { ttlMs: 40_000, autoExtend: false })
  // The only ones that could grant it to another are one that never heard of it, and one that forgot.
  await at(servers, 1).restart()
  at(servers, 2).resume()
  const later = make()
  for (const locksmith of [other, later]) {
    expect(await locksmith.tryAcquire('held').catch((error) => error.code)).toSatisfy((it) => it === null || it === 'LOCK_UNAVAILABLE')
    await expect(locksmith.acquire('held', { waitMs: 1_500 })).rejects.toMatchObject({
      code: expect.stringMatching(/LOCK_(TIMEOUT|UNAVAILABLE)/),
    })
  }
  const [until, longest] = (await at(servers, 1).command('HMGET', '__halocksmith:voter', 'until', 'longest')) as string[]
  const [seconds] = (await at(servers, 1).command('TIME')) as string[]
  expect(Number(until) - Number(seconds) * 1_000).toBeGreaterThan(30_000)
  expect(Number(longest)).toBe(40_000)
  await held.release()
  // The two others are a majority.
  await takeTurns([one, other, later], 'held', 2)
})

test('a server whose data are deleted does not vote either', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const [one, other] = [make(), make()]
  await takeTurns([one, other], 'warm', 1)
  await at(servers, 2).pause()
  await one.acquire('held', { autoExtend: false })
  await at(servers, 1).command('FLUSHALL')
  at(servers, 2).resume()
  await expect(other.acquire('held', { waitMs: 1_500 })).rejects.toMatchObject({
    code: expect.stringMatching(/LOCK_(TIMEOUT|UNAVAILABLE)/),
  })
})

test('a lock that is held for long outlasts the restart of one server after another', async ({ skip }) => {
  const { servers, nodes, make } = await startIndependents(3, skip)
  const locksmith = make()
  const held = await locksmith.acquire('long')
  const { fencingToken } = held
  for (const [index, server] of servers.entries()) {
    await server.kill()
    await server.start()
    // It is empty, which the holder sees at once; for this test it is as good as new.
    const run = /^run_id:(\w+)/m.exec(await server.command('INFO', 'server'))?.[1] as string
    const asNew = `redis.call('DEL', KEYS[1]) return redis.call('HSET', KEYS[1], 'until', '0', 'longest', '30000', 'run', ARGV[1])`
    await server.command('EVAL', asNew, '1', '__halocksmith:voter', run)
    // By renewals, which are not waited for: a lease that is short enough for that ends when the machine stands still.
    const isThere = async () => {
      await held.extend()
      expect(await server.command('HEXISTS', '__halocksmith:{long}', 'used')).toBe(1)
    }
    await eventually(isThere, { what: `the lock is on ${nodes[index]}` })
  }
  expect([held.state, held.fencingToken]).toEqual(['held', fencingToken])
  expect(await make().tryAcquire('long')).toBeNull()
  expect(await held.release()).toEqual({ released: true })
  await takeTurns([locksmith], 'long', 1)
})

test('what a hung server grants to a claim that was given up goes back', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const locksmith = make()
  await takeTurns([locksmith], 'late', 1)
  const hung = at(servers, 2)
  await hung.pause()
  for (let i = 0; i < 3; i++) await (await locksmith.acquire('late')).release()
  const abort = new AbortController()
  const held = await locksmith.acquire('late')
  const given = locksmith.acquire('late', { signal: abort.signal })
  abort.abort(new Error('enough'))
  await expect(given).rejects.toThrow('enough')
  await held.release()
  hung.resume()
  await until(
    async () =>
      !((await hung.command('HGETALL', '__halocksmith:{late}')) as string[]).some((field) => field === 'used' || field === 'ticket'),
    {
      what: 'nothing is held or waited for on the server that hung',
    },
  )
})

test('a grant that takes longer than its lease is not handed out', async ({ skip }) => {
  const group = await startIndependents(3, skip)
  const { proxies, nodes } = await group.proxied()
  const slow = group.make({ nodes })
  await (await slow.acquire('warm')).release()
  for (const proxy of proxies) proxy.delay(60)
  await expect(slow.acquire('slow', { ttlMs: 100, waitMs: 800 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const proxy of proxies) proxy.delay(0)
  await (await group.make().acquire('slow', { waitMs: 2_000 })).release()
})

test('readers share, a writer is alone', async ({ skip }) => {
  const { make } = await startIndependents(3, skip)
  const [one, other] = [make().readWriteLock('book'), make().readWriteLock('book')]
  const readers = await Promise.all([one.read.acquire(), other.read.acquire()])
  expect(await other.write.tryAcquire()).toBeNull()
  const writer = other.write.acquire()
  for (const reader of readers) await reader.release()
  const written = await writer
  expect(await one.read.tryAcquire()).toBeNull()
  await written.release()
  await (await one.read.acquire()).release()
})

test('a semaphore of several permits is refused, and why, and so is a confirmation by replicas', async ({ skip }) => {
  const { make } = await startIndependents(3, skip)
  const locksmith = make()
  const error = await errorOf(locksmith.semaphore('many', 2).acquire())
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'limit' })
  expect(error.message).toMatch(/must be 1 on several independent servers: .*; got 2/)
  await (await locksmith.semaphore('one', 1).acquire()).release()
  await expect(locksmith.acquire('copied', { minReplicas: 1 })).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'minReplicas' })
})

test('nobody else gets in between: a claim of another process waits its turn', async ({ skip }) => {
  const { make } = await startIndependents(3, skip)
  const locksmiths = [make({ handOverLimit: 0 }), make({ handOverLimit: 0 }), make({ handOverLimit: 0 })]
  const held = await (locksmiths[0] as Locksmith).acquire('order')
  const order: number[] = []
  const claims: Promise<void>[] = []
  for (let i = 0; i < 9; i++) {
    const claim = (locksmiths[i % 3] as Locksmith).acquire('order').then(async (lock) => {
      order.push(i)
      await lock.release()
    })
    claims.push(claim)
    await waitersOf(locksmiths[0] as Locksmith, 'order', i + 1)
  }
  await held.release()
  await Promise.all(claims)
  expect(order).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8])
})
