import { expect, onTestFinished, test } from 'vitest'
import type { RedisServer } from '../../../../scripts/servers/redis-server.mjs'
import type { HeldLock, Locksmith } from '../../../../src/index.js'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import type { QuorumNode } from '../../../../src/store/redis/quorum/quorum-node.js'
import { QuorumStore } from '../../../../src/store/redis/quorum/quorum-store.js'
import { VoterAdmission } from '../../../../src/store/redis/quorum/voter-admission.js'
import { systemClock } from '../../../../src/util/time/clock.js'
import { abortedBefore, getServerExpiryMs } from '../../../support/faults/event-log.js'
import { stepClockBack } from '../../../support/faults/stepped-clock.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { settles } from '../../../support/util/settles.js'
import { eventually, until } from '../../../support/util/until.js'

/** Q1 to Q7: a quorum of independent servers, some of which are dead, hung, slow or empty. */

const at = (servers: readonly RedisServer[], index: number): RedisServer => servers[index] as RedisServer

/** Each locksmith acquires the lock `rounds` times. Asserts mutual exclusion and increasing tokens. */
async function takeTurns(locksmiths: readonly Locksmith[], name: string, rounds: number): Promise<void> {
  let activeHolders = 0
  let lastToken = 0
  const criticalSection = async (lock: HeldLock) => {
    activeHolders += 1
    expect([activeHolders, lock.state]).toEqual([1, 'held'])
    expect(lock.fencingToken).toBeGreaterThan(lastToken)
    lastToken = lock.fencingToken
    await new Promise((resolve) => setImmediate(resolve))
    activeHolders -= 1
  }
  await Promise.all(
    locksmiths.map(async (locksmith) => {
      for (let round = 0; round < rounds; round++) await locksmith.using(name, { waitMs: 15_000 }, criticalSection)
    }),
  )
}

test('a forced release warns of the servers that did not respond', async ({ skip }) => {
  const { servers, nodes, createLocksmith } = await startQuorumServers(3, skip)
  const warnings: unknown[] = []
  const operator = createLocksmith({ onWarning: (warning) => void warnings.push(warning) })
  await createLocksmith({ onWarning() {} }).acquire('stuck')
  await operator.forceRelease('free')
  expect(warnings).toEqual([])
  await at(servers, 2).kill()
  await operator.forceRelease('stuck')
  expect(warnings).toEqual([{ code: 'NODES', message: expect.stringMatching(`"stuck".* only 2 of 3 servers.* ${nodes[2]}: `) }])
})

test('keeps locking with two of five servers down, and stops with three down until one returns', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(5, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  await takeTurns([locksmithA, locksmithB], 'before', 3)
  await at(servers, 0).kill()
  await at(servers, 1).pause()
  await takeTurns([locksmithA, locksmithB], 'less', 5)

  const held = await locksmithA.acquire('held', { ttlMs: 3_000 })
  await at(servers, 2).kill()
  // Unresponsive servers are detected within a second.
  const error = await settles(getRejection(locksmithB.acquire('none', { waitMs: 2_000 })))
  expect(error.code).toBe('LOCK_UNAVAILABLE')
  // The message lists every failed server with its own reason.
  for (const index of [0, 2]) expect(error.message).toContain(`${at(servers, index).host}:${at(servers, index).port}: `)
  // No renewal has succeeded since the third server failed.
  const lost = abortedBefore(held.signal, getServerExpiryMs(performance.now() + held.remainingMs, 3_000))
  await expect(locksmithB.tryAcquire('held')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await lost).toMatchObject({ code: 'LOCK_LOST' })

  at(servers, 1).resume()
  // Three servers reply again, and none of them has lost data.
  await takeTurns([locksmithA, locksmithB], 'after', 3)
})

test('restores the lock of an owner without waiting for a server that hangs', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  // Shorter than the timeout of a new connection.
  const lock = await createLocksmith().acquire('cart', { owner: 'run', ttlMs: 4_000 })
  // The lock is granted as soon as any two servers have it.
  for (const server of servers) await until(async () => (await server.command('EXISTS', '__halocksmith:{cart}')) === 1)
  await lock.extend()
  await at(servers, 2).pause()
  expect(await settles(createLocksmith().restore({ name: 'cart', owner: 'run' }))).toMatchObject({ fencingToken: lock.fencingToken })
  at(servers, 2).resume()
})

test('requires more than half of an even number of servers', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(4, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  await takeTurns([locksmithA, locksmithB], 'four of four', 1)
  await at(servers, 3).kill()
  await takeTurns([locksmithA, locksmithB], 'three of four', 3)
  await at(servers, 2).kill()
  await expect(locksmithA.acquire('two of four', { waitMs: 500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
})

test('does not return a lock on several names if the servers lost one name before the last was granted', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  const blocking = await locksmithA.acquire('y')
  const rejection = getRejection(locksmithB.acquire(['x', 'y']))
  await waitForWaiters(locksmithA, 'y')
  for (const server of servers) await until(async () => (await server.command('DEL', '__halocksmith:{x}')) === 1)
  const next = await locksmithA.acquire('x')
  await blocking.release()
  expect(await rejection).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'x' })
  await next.release()

  const { names, fencingToken } = await locksmithB.acquire(['x', 'y'])
  for (const name of names) expect((await locksmithA.query({ name })).held).toMatchObject([{ fencingToken }])
})

test('recovers a grant by polling when notifications are lost', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const { proxies, nodes } = await group.startProxies()
  const [locksmithA, locksmithB] = [group.createLocksmith(), group.createLocksmith({ nodes })]
  const held = await locksmithA.acquire('deaf')
  const waiting = locksmithB.acquire('deaf', { waitMs: 15_000 })
  await waitForWaiters(locksmithA, 'deaf')
  for (const proxy of proxies) proxy.dropPushes()
  await held.release()
  expect((await waiting).fencingToken).toBeGreaterThan(held.fencingToken)
})

test.for([2, 3])('resolves a vote that is split %d ways by releasing minority grants', async (count, { skip }) => {
  const group = await startQuorumServers(count, skip)
  const locksmiths: Locksmith[] = []
  for (const near of group.servers.keys()) {
    const { proxies, nodes } = await group.startProxies()
    const locksmith = group.createLocksmith({ nodes })
    await takeTurns([locksmith], 'warm', 1)
    // Each locksmith reaches a different server first.
    for (const [index, proxy] of proxies.entries()) if (index !== near) proxy.delay({ toServerMs: 30 })
    locksmiths.push(locksmith)
  }
  for (let round = 0; round < 5; round++) await settles(takeTurns(locksmiths, 'split', 1))
})

test('does not wait for one of three servers that is slow, flapping or unresponsive', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const { proxies, nodes } = await group.startProxies()
  const locksmith = group.createLocksmith({ nodes })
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
    third.resetConnections()
    await lockTimes(10)
  }
  third.blackHole()
  await settles(lockTimes(20))
})

test('keeps lease durations and increasing tokens when server clocks are seconds apart', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  const ttlMs = 20_000
  const held = await locksmithA.acquire('apart', { ttlMs })
  const waiting = locksmithB.acquire('apart', { ttlMs, waitMs: 15_000 })
  await waitForWaiters(locksmithA, 'apart')
  const skewClocks = () =>
    Promise.all([-5_000, 0, 5_000].map((byMs, i) => stepClockBack(at(servers, i), '__halocksmith:{apart}', byMs, true)))
  await skewClocks()
  await held.extend()
  expect(held.state).toBe('held')
  expect(held.remainingMs).toBeGreaterThan(ttlMs - 5_000)
  expect(held.remainingMs).toBeLessThanOrEqual(ttlMs)
  expect(await createLocksmith().tryAcquire('apart')).toBeNull()
  await held.release()
  const next = await waiting
  await skewClocks()
  await next.extend()
  expect(await next.release()).toEqual({ released: true })
  const last = await locksmithA.acquire('apart')
  expect([next.fencingToken > held.fencingToken, last.fencingToken > next.fencingToken]).toEqual([true, true])
})

test('acquires the lock without polling when it is released on two of three servers', async ({ skip }) => {
  const { nodes, createLocksmith } = await startQuorumServers(3, skip)
  const waiter = createLocksmith()
  await (await waiter.acquire('warm')).release()
  await stopPolling()
  const holders = await Promise.all(nodes.map((node) => createLocksmith({ nodes: [node] }).acquire('ghost')))
  const waiting = waiter.acquire('ghost')
  await waitForWaiters(waiter, 'ghost')
  await Promise.all(holders.slice(0, 2).map((held) => held.release()))
  expect((await settles(waiting)).state).toBe('held')
})

test('acquires the lock without polling when its lease expires on two of three servers', async ({ skip }) => {
  const { nodes, createLocksmith } = await startQuorumServers(3, skip)
  const waiter = createLocksmith()
  await (await waiter.acquire('warm')).release()
  await stopPolling()
  const ttlsMs = [60_000, 1_500, 1_500]
  await Promise.all(
    nodes.map((node, i) => createLocksmith({ nodes: [node] }).acquire('ghost', { ttlMs: ttlsMs[i] as number, autoExtend: false })),
  )
  expect((await settles(waiter.acquire('ghost'))).state).toBe('held')
})

test('quarantines a server that restarts empty until its longest possible lease has expired', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  await takeTurns([locksmithA, locksmithB], 'warm', 1)
  await at(servers, 2).pause()
  const held = await locksmithA.acquire('held', { ttlMs: 40_000, autoExtend: false })
  // The only majority for a second grant would be a server that never saw the lock and a server that lost it.
  await at(servers, 1).restart()
  at(servers, 2).resume()
  const later = createLocksmith()
  for (const locksmith of [locksmithB, later]) {
    expect(await locksmith.tryAcquire('held').catch((error) => error.code)).toSatisfy(
      (result) => result === null || result === 'LOCK_UNAVAILABLE',
    )
    await expect(locksmith.acquire('held', { waitMs: 1_500 })).rejects.toMatchObject({
      code: expect.stringMatching(/LOCK_(TIMEOUT|UNAVAILABLE)/),
    })
  }
  const [until, longest] = (await at(servers, 1).command('HMGET', '__halocksmith:voter', 'until', 'longest')) as string[]
  const [seconds] = (await at(servers, 1).command('TIME')) as string[]
  expect(Number(until) - Number(seconds) * 1_000).toBeGreaterThan(30_000)
  expect(Number(longest)).toBe(40_000)
  await held.release()
  // The other two servers form a majority.
  await takeTurns([locksmithA, locksmithB, later], 'held', 2)
})

test('quarantines a server whose data was deleted', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const [locksmithA, locksmithB] = [createLocksmith(), createLocksmith()]
  await takeTurns([locksmithA, locksmithB], 'warm', 1)
  await at(servers, 2).pause()
  await locksmithA.acquire('held', { autoExtend: false })
  await at(servers, 1).command('FLUSHALL')
  at(servers, 2).resume()
  await expect(locksmithB.acquire('held', { waitMs: 1_500 })).rejects.toMatchObject({
    code: expect.stringMatching(/LOCK_(TIMEOUT|UNAVAILABLE)/),
  })
})

test('accepts a new server that was admitted concurrently, although another server has failed since', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const admitAllAndKillFirst = async () => {
    await createLocksmith().acquire('first')
    for (const server of servers) await until(() => server.command('HGET', '__halocksmith:voter', 'run'))
    await at(servers, 0).kill()
  }
  let interruption: Promise<void> | undefined
  const admission = new VoterAdmission('__halocksmith:voter', systemClock)
  admission.nodes = servers.map((server) => {
    const command = async (args: readonly string[]) => {
      // The admission writes the peers after it has found that no server has a record.
      const writesPeers = args.at(-1) !== ''
      if (writesPeers) await (interruption ??= admitAllAndKillFirst())
      return server.command(...args)
    }
    return { label: server.url, store: { command } } as unknown as QuorumNode
  })
  await expect(admission.admit(admission.nodes[2] as QuorumNode)).resolves.toBeUndefined()
  expect(at(servers, 0).alive).toBe(false)
})

test.for([
  { kind: 'a lock', isRestored: false, waiterCount: 0 },
  { kind: 'a lock with waiters', isRestored: false, waiterCount: 2 },
  { kind: 'a restored lock with waiters', isRestored: true, waiterCount: 2 },
])('keeps $kind across a rolling restart', async ({ isRestored, waiterCount }, { skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const locksmith = createLocksmith()
  const acquired = await locksmith.acquire('long')
  const held = isRestored ? await createLocksmith().restore(acquired.serialize()) : acquired
  const { fencingToken } = held
  const getFields = (server: RedisServer) => server.command('HKEYS', '__halocksmith:{long}') as Promise<string[]>
  const claimId = (await Promise.all(servers.map(getFields))).flat().find((field) => field.includes('.'))
  const waiters = Array.from({ length: waiterCount }, () => createLocksmith().using('long', () => held.state))
  await waitForWaiters(locksmith, 'long', waiterCount)
  // Renew explicitly: a lease short enough to wait for automatic renewals would expire if the machine stalled.
  const renewUntilStoredOn = (server: RedisServer) => {
    const expectLockOnServer = async () => {
      await held.extend()
      expect(await getFields(server)).toContain(claimId)
    }
    return eventually(expectLockOnServer, { description: `the lock is on ${server.url}` })
  }
  // An acquisition waits only for a majority, and a lock on two of three servers does not survive the restart of either.
  for (const server of servers) await renewUntilStoredOn(server)
  for (const server of servers) {
    await server.kill()
    await server.start()
    // The holder sees immediately that the server is empty. Write a voter record to skip the quarantine.
    const run = /^run_id:(\w+)/m.exec(await server.command('INFO', 'server'))?.[1] as string
    const resetVoterRecord = `redis.call('DEL', KEYS[1]) return redis.call('HSET', KEYS[1], 'until', '0', 'longest', '30000', 'run', ARGV[1])`
    await server.command('EVAL', resetVoterRecord, '1', '__halocksmith:voter', run)
    await renewUntilStoredOn(server)
  }
  expect([held.state, held.fencingToken]).toEqual(['held', fencingToken])
  expect(await createLocksmith().tryAcquire('long')).toBeNull()
  expect(await held.release()).toEqual({ released: true })
  expect(await Promise.all(waiters)).not.toContain('held')
  await takeTurns([locksmith], 'long', 1)
})

test('reports when a majority last replied, which the time limits depend on', async ({ skip }) => {
  const { servers } = await startQuorumServers(3, skip)
  const nodes = servers.map(({ host, port, url }) => ({
    label: url,
    client: new BuiltinClient({ options: { socket: { host, port } }, label: url }),
  }))
  const store = new QuorumStore({ nodes, prefix: 'p:' })
  onTestFinished(() => store.close())
  await store.query({ name: 'k' })
  const { lastReplyAtMs = Number.NaN } = store
  await at(servers, 0).kill()
  await store.query({ name: 'k' })
  expect(store.lastReplyAtMs).toBeGreaterThan(lastReplyAtMs)
  await at(servers, 1).kill()
  const killedAtMs = systemClock.now()
  await expect(store.query({ name: 'k' })).rejects.toThrow('fewer than 2 of 3')
  expect(store.lastReplyAtMs).toBeLessThan(killedAtMs)
})

test('releases what a hung server grants to an aborted claim', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const locksmith = createLocksmith()
  await takeTurns([locksmith], 'late', 1)
  const hung = at(servers, 2)
  await hung.pause()
  for (let i = 0; i < 3; i++) await (await locksmith.acquire('late')).release()
  const abort = new AbortController()
  const held = await locksmith.acquire('late')
  const aborted = locksmith.acquire('late', { signal: abort.signal })
  abort.abort(new Error('enough'))
  await expect(aborted).rejects.toThrow('enough')
  await held.release()
  hung.resume()
  await until(
    async () =>
      !((await hung.command('HGETALL', '__halocksmith:{late}')) as string[]).some((field) => field === 'used' || field === 'ticket'),
    {
      description: 'the hung server has no holders or waiters',
    },
  )
})

test('does not return a grant that took longer than its lease', async ({ skip }) => {
  const group = await startQuorumServers(3, skip)
  const { proxies, nodes } = await group.startProxies()
  const slow = group.createLocksmith({ nodes })
  await (await slow.acquire('warm')).release()
  for (const proxy of proxies) proxy.delay(60)
  await expect(slow.acquire('slow', { ttlMs: 100, waitMs: 800 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  for (const proxy of proxies) proxy.delay(0)
  await (await group.createLocksmith().acquire('slow', { waitMs: 2_000 })).release()
})

test('allows concurrent readers and an exclusive writer', async ({ skip }) => {
  const { createLocksmith } = await startQuorumServers(3, skip)
  const [locksmithA, locksmithB] = [createLocksmith().readWriteLock('book'), createLocksmith().readWriteLock('book')]
  const readers = await Promise.all([locksmithA.read.acquire(), locksmithB.read.acquire()])
  expect(await locksmithB.write.tryAcquire()).toBeNull()
  const writer = locksmithB.write.acquire()
  for (const reader of readers) await reader.release()
  const writeLock = await writer
  expect(await locksmithA.read.tryAcquire()).toBeNull()
  await writeLock.release()
  await (await locksmithA.read.acquire()).release()
})

test('rejects minReplicas and semaphores with several permits, and gives the reason', async ({ skip }) => {
  const { createLocksmith } = await startQuorumServers(3, skip)
  const locksmith = createLocksmith()
  const error = await getRejection(locksmith.semaphore('many', 2).acquire())
  expect(error).toMatchObject({ code: 'LOCK_OPTION', option: 'limit' })
  expect(error.message).toMatch(/must be 1 on a Redis quorum: .*; got 2/)
  await (await locksmith.semaphore('one', 1).acquire()).release()
  await expect(locksmith.acquire('copied', { minReplicas: 1 })).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'minReplicas' })
})

test('grants the lock to the claims of several locksmiths in FIFO order', async ({ skip }) => {
  const { createLocksmith } = await startQuorumServers(3, skip)
  const locksmiths = [createLocksmith({ handOverLimit: 0 }), createLocksmith({ handOverLimit: 0 }), createLocksmith({ handOverLimit: 0 })]
  const held = await (locksmiths[0] as Locksmith).acquire('order')
  const order: number[] = []
  const claims: Promise<void>[] = []
  for (let i = 0; i < 9; i++) {
    const claim = (locksmiths[i % 3] as Locksmith).acquire('order').then(async (lock) => {
      order.push(i)
      await lock.release()
    })
    claims.push(claim)
    await waitForWaiters(locksmiths[0] as Locksmith, 'order', i + 1)
  }
  await held.release()
  await Promise.all(claims)
  expect(order).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8])
})
