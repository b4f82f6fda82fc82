import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import { CLIENT_KINDS, expectRejection, type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { DEFAULT_HANDOFF } from '../../../support/mode.mjs'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { settles } from '../../../support/util/settles.js'

/** S4, S5: the server is out of memory, and rejects writes or evicts keys. */

const openFixture = useFaultFixtures()

const exhaustMemory = (fixture: FaultFixture) => fixture.redis.command('CONFIG', 'SET', 'maxmemory', 1)
const restoreMemory = (fixture: FaultFixture) => fixture.redis.command('CONFIG', 'SET', 'maxmemory', 0)

test.concurrent.for(CLIENT_KINDS)('out of memory, %s: acquire waits, and rejects with the server’s OOM message', async (via, context) => {
  const fixture = await openFixture(context, {})
  const locksmith = await fixture.createLocksmith({ via })
  await fixture.warmUp(locksmith)
  await exhaustMemory(fixture)
  const expectOomRejection = async (waitMs: number) => {
    const error = await settles(expectRejection(locksmith.acquire(fixture.name, { waitMs })))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
    expect(error.message).toContain("OOM command not allowed when used memory > 'maxmemory'")
  }
  await expectOomRejection(0)
  const longWait = locksmith.acquire(fixture.name)
  const waiting = fixture.proxy.onCommand(fixture.matchOperation('A', fixture.name), 'pass')
  await waiting.hit(2)
  // The first refusal has arrived by now, so this wait cannot end before the cause is known.
  await expectOomRejection(500)
  await restoreMemory(fixture)
  expect(await (await longWait).release()).toEqual({ released: true })
})

test.concurrent.for(CLIENT_KINDS)('out of memory, %s: release succeeds and grants the next waiter', async (via, context) => {
  const fixture = await openFixture(context, {})
  const [locksmith, other] = [await fixture.createLocksmith({ via }), await fixture.createLocksmith()]
  const lock = await locksmith.acquire(fixture.name)
  const uncontended = await locksmith.acquire(`alone ${fixture.name}`)
  const waiting = other.acquire(fixture.name)
  await fixture.events.waitFor('waiting')
  await exhaustMemory(fixture)
  expect(await uncontended.release()).toEqual({ released: true })
  expect(await lock.release()).toEqual({ released: true })
  const next = await waiting
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect(await next.release()).toEqual({ released: true })
  await restoreMemory(fixture)
})

test.concurrent('out of memory: an aborted claim leaves the queue', async (context) => {
  const fixture = await openFixture(context, {})
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith()]
  const lock = await locksmith.acquire(fixture.name)
  const controller = new AbortController()
  const waiting = expectRejection(other.acquire(fixture.name, { signal: controller.signal }))
  await fixture.events.waitFor('waiting')
  await exhaustMemory(fixture)
  controller.abort(new Error('no longer needed'))
  expect(await waiting).toBe(controller.signal.reason)
  await fixture.waitForWaiters(0)
  expect(await lock.release()).toEqual({ released: true })
  await restoreMemory(fixture)
})

test.concurrent.for(CLIENT_KINDS)('out of memory, %s: held locks are renewed', async (via, context) => {
  const fixture = await openFixture(context, {})
  const locksmith = await fixture.createLocksmith({ via, ttlMs: 4_000 })
  const shared = `shared ${fixture.name}`
  const semaphore = locksmith.semaphore(shared, 2)
  const locks = [await locksmith.acquire(fixture.name), await semaphore.acquire(), await semaphore.acquire({ ttlMs: 5_000 })]
  await exhaustMemory(fixture)
  const renewals = [fixture.name, shared].map((name) => fixture.proxy.onCommand(fixture.matchOperation('R', name), 'pass'))
  await Promise.all([renewals[0]?.hit(1), renewals[1]?.hit(2)])
  // The replies to the renewals arrive before this one.
  await locksmith.query({ name: fixture.name })
  for (const lock of locks) expect(lock.state).toBe('held')
  for (const lock of locks) expect(await lock.release()).toEqual({ released: true })
  await restoreMemory(fixture)
})

test.concurrent('out of memory: a multi-name lock and a locally handed-off lock are renewed', async (context) => {
  const fixture = await openFixture(context, {})
  const locksmith = await fixture.createLocksmith({ ttlMs: 4_000, ...DEFAULT_HANDOFF })
  const first = await locksmith.acquire(fixture.name)
  const next = locksmith.acquire(fixture.name)
  const multiLock = await locksmith.acquire(['a', 'b', 'c'])
  await fixture.events.waitFor('waiting')
  await exhaustMemory(fixture)
  expect(await first.release()).toEqual({ released: true })
  const second = await next
  await Promise.all([fixture.name, 'a', 'b', 'c'].map((name) => fixture.proxy.onCommand(fixture.matchOperation('R', name), 'pass').hit(2)))
  const { held } = await locksmith.query({ name: fixture.name })
  expect(held).toMatchObject([{ fencingToken: second.fencingToken }])
  for (const lock of [second, multiLock]) {
    expect(lock.state).toBe('held')
    expect(await lock.release()).toEqual({ released: true })
  }
  await restoreMemory(fixture)
})

test.concurrent('out of memory: extend, restore, downgrade and forceRelease succeed', async (context) => {
  const fixture = await openFixture(context, {})
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith()]
  await fixture.warmUp(other)
  const transferred = await locksmith.acquire(fixture.name, { ttlMs: 20_000 })
  const writer = await locksmith.readWriteLock(`shared ${fixture.name}`).write.acquire()
  const short = await locksmith.acquire(`short ${fixture.name}`, { minHoldMs: 60_000 })
  await exhaustMemory(fixture)
  await transferred.extend()
  const restored = await other.restore(transferred.serialize())
  expect(restored.fencingToken).toBe(transferred.fencingToken)
  expect(await restored.release()).toEqual({ released: true })
  await writer.downgrade()
  expect(await writer.release()).toEqual({ released: true })
  expect(await short.release()).toEqual({ released: true })
  expect((await other.query()).held.map(({ name }) => name)).toEqual([short.name])
  expect(await other.forceRelease(short.name)).toBe(1)
  await restoreMemory(fixture)
})

test.concurrent('out of memory: a waiter receives the once() result, and a large result is cached', async (context) => {
  const fixture = await openFixture(context, {})
  const [locksmith, other] = [await fixture.createLocksmith(), await fixture.createLocksmith()]
  const result = 'x'.repeat(1_000_000)
  let finish = () => {}
  const running = locksmith.once(fixture.name, { keepMs: 60_000 }, () => new Promise<string>((resolve) => (finish = () => resolve(result))))
  await fixture.events.waitFor('granted')
  const waiting = other.once(fixture.name, () => 'never')
  await fixture.events.waitFor('waiting')
  await exhaustMemory(fixture)
  finish()
  expect(await running).toBe(result)
  expect(await waiting).toBe(result)
  expect(await other.once(fixture.name, () => 'never')).toBe(result)
  expect(await other.forget(fixture.name)).toBe(true)
  await restoreMemory(fixture)
  await fixture.redis.flush()
})

test.concurrent('out of memory: waiters keep their queue positions and acquire the lock in order', async (context) => {
  const fixture = await openFixture(context, {})
  const [locksmith, first, second] = [await fixture.createLocksmith(), await fixture.createLocksmith(), await fixture.createLocksmith()]
  const lock = await locksmith.acquire(fixture.name)
  const order: string[] = []
  const claims = []
  for (const [label, waiter] of Object.entries({ first, second })) {
    claims.push(waiter.using(fixture.name, async () => void order.push(label)))
    await fixture.waitForWaiters(claims.length)
  }
  await exhaustMemory(fixture)
  // Both waiters poll again and stay queued.
  await fixture.proxy.onCommand(fixture.matchOperation('A'), 'pass').hit(4)
  expect(await fixture.waiters()).toHaveLength(2)
  expect(await lock.release()).toEqual({ released: true })
  await Promise.all(claims)
  expect(order).toEqual(['first', 'second'])
  await restoreMemory(fixture)
})

test.concurrent('out of memory on all servers of a quorum: a held lock is extended and granted to the next waiter', async ({ skip }) => {
  const { servers, createLocksmith } = await startQuorumServers(3, skip)
  const [locksmith, other] = [createLocksmith(), createLocksmith()]
  const lock = await locksmith.acquire('k')
  const waiting = other.acquire('k')
  await settles(untilWaiting(locksmith))
  await Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'maxmemory', 1)))
  // Longer than any previous lease, so the servers have to record a new maximum.
  await lock.extend(120_000)
  expect(lock.state).toBe('held')
  expect(await lock.release()).toEqual({ released: true })
  const next = await settles(waiting)
  expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
  expect(await next.release()).toEqual({ released: true })
})

async function untilWaiting(locksmith: Locksmith): Promise<void> {
  while ((await locksmith.query({ name: 'k' })).pending.length === 0);
}

/** Collects warnings from both the diagnostics channel and the process's `warning` event. */
function collectWarnings() {
  const [published, emitted]: [string[], (Error & { code?: string })[]] = [[], []]
  const onPublished = (message: unknown) => void published.push((message as { code: string }).code)
  const onEmitted = (warning: Error) => void (warning.name === 'HalocksmithWarning' && emitted.push(warning))
  subscribe('halocksmith:warning', onPublished)
  process.on('warning', onEmitted)
  onTestFinished(() => {
    unsubscribe('halocksmith:warning', onPublished)
    process.removeListener('warning', onEmitted)
  })
  return { published, emitted }
}

// Not concurrent, because warnings are process-wide.
test.for(['allkeys-lru', 'allkeys-random', 'volatile-lru', 'volatile-ttl'])(
  '%s: warns once if evictions go unnoticed',
  async (policy, context) => {
    const fixture = await openFixture(context, { args: ['--maxmemory', '64mb', '--maxmemory-policy', policy] })
    const { published, emitted } = collectWarnings()
    // Like a custom adapter, this client does not tell its database, so it cannot be asked to verify its locks.
    const database = vi.spyOn(BuiltinClient.prototype, 'lockDatabase', 'get').mockReturnValue(undefined as never)
    context.onTestFinished(() => database.mockRestore())
    const locksmith = await fixture.createLocksmith()
    await fixture.warmUp(locksmith)
    await fixture.eventually(async () => expect(emitted).toHaveLength(1))
    expect(emitted[0]?.code).toBe('HALOCKSMITH_EVICTION')
    expect(emitted[0]?.message).toContain(policy)
    await fixture.redis.killClients()
    await fixture.warmUp(locksmith, locksmith)
    await locksmith.query()
    expect(published).toEqual(['EVICTION'])
    expect(emitted).toHaveLength(1)
  },
)

const HARMLESS = [
  '--maxmemory 64mb --maxmemory-policy noeviction',
  '--maxmemory-policy allkeys-lru',
  '--maxmemory 64mb --maxmemory-policy volatile-lru',
]
test.for(HARMLESS)('%s: no warning', async (settings, context) => {
  const fixture = await openFixture(context, { args: settings.split(' ') })
  const { published, emitted } = collectWarnings()
  const locksmith = await fixture.createLocksmith()
  await fixture.warmUp(locksmith)
  await locksmith.query()
  expect([published, emitted]).toEqual([[], []])
})

test('an evicted lock is reported as lost at the next renewal', async (context) => {
  const fixture = await openFixture(context, { args: ['--maxmemory-policy', 'allkeys-lru'] })
  const locksmith = await fixture.createLocksmith({ ttlMs: 4_000 })
  const lock = await locksmith.acquire(fixture.name)
  const { signal } = lock
  await exhaustMemory(fixture)
  expect(await fixture.redis.keys()).toEqual([])
  await restoreMemory(fixture)
  await fixture.events.waitFor('lost')
  expect(signal.reason).toMatchObject({ code: 'LOCK_LOST' })
  expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
})
