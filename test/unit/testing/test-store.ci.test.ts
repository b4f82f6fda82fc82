import { afterEach, describe, expect, test, vi } from 'vitest'
import halocksmith, { createLocksmith, type HeldLock, type LocksmithOptions } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { collectEvents, getRejection } from '../../support/locksmiths.js'

/** Creates a TestStore with two locksmiths: the application under test and another process. */
function createFixture(options: LocksmithOptions = {}) {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, locksmith: createLocksmith({ store, ...options }), other: createLocksmith({ store }) }
}

type Fixture = ReturnType<typeof createFixture> & { readonly lock: HeldLock }

async function advanceAndAwait(clock: FakeClock, ms: number, outcome: Promise<unknown>): Promise<void> {
  await clock.advance(ms)
  await outcome
}

const CODE = { timeout: { code: 'LOCK_TIMEOUT' }, unavailable: { code: 'LOCK_UNAVAILABLE' }, lost: { code: 'LOCK_LOST' } }

describe('loseLock()', () => {
  test('notifies only the holder of that lock, before it resolves', async () => {
    const { store, locksmith } = createFixture()
    const lock = await locksmith.acquire('a')
    const unaffected = await locksmith.acquire('b')
    const { signal } = lock
    const events = await collectEvents('halocksmith:lost', () => store.loseLock('a'))
    expect(signal.reason).toMatchObject({ ...CODE.lost, key: 'a' })
    expect(lock.state).toBe('lost')
    expect(() => lock.assertHeld()).toThrow(signal.reason)
    expect(await lock.release()).toEqual({ released: false, reason: 'lost' })
    expect(events).toMatchObject([{ name: 'a', fencingToken: lock.fencingToken, error: signal.reason }])
    expect([unaffected.state, unaffected.signal.aborted]).toEqual(['held', false])
  })

  test('grants the lock to the next waiter with a larger token', async () => {
    const { store, locksmith, other } = createFixture()
    const lock = await locksmith.acquire('a')
    const next = other.acquire('a')
    await store.loseLock('a')
    expect((await next).fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(lock.state).toBe('lost')
  })

  test('affects all holders of a shared lock', async () => {
    const { store, locksmith, other } = createFixture()
    const permits = await Promise.all([locksmith.semaphore('a', 2).acquire(), other.semaphore('a', 2).acquire()])
    await store.loseLock('a')
    expect(permits.map(({ state }) => state)).toEqual(['lost', 'lost'])
  })

  test('rejects if the lock is not held', async () => {
    const { store, locksmith } = createFixture()
    await expect(store.loseLock('a')).rejects.toThrow('Lock "a" is not held. Held locks: none')
    const lock = await locksmith.acquire('b')
    await expect(store.loseLock('a')).rejects.toThrow('Lock "a" is not held. Held locks: "b"')
    expect(lock.state).toBe('held')
  })

  test('notifies the holder after the reconnect if the store is disconnected', async () => {
    const { clock, store, locksmith } = createFixture()
    const lock = await locksmith.acquire('a')
    await store.disconnect()
    await store.loseLock('a')
    expect(lock.state).toBe('held')
    await clock.advance(10_000)
    expect(lock.state).toBe('unknown')
    await store.reconnect()
    expect(lock.state).toBe('lost')
  })
})

describe('a disconnected store', () => {
  test('fails all requests until it reconnects', async () => {
    const { store, locksmith } = createFixture()
    const lock = await locksmith.acquire('held')
    await store.disconnect()
    for (const call of [
      () => locksmith.tryAcquire('a'),
      () => createLocksmith({ store }).tryAcquire('a'),
      () => locksmith.query(),
      () => locksmith.forceRelease('held'),
      () => lock.extend(),
    ]) {
      expect(await getRejection(call())).toMatchObject(CODE.unavailable)
    }
    await store.reconnect()
    expect(lock.state).toBe('held')
    expect((await locksmith.query()).held).toHaveLength(1)
    expect(await locksmith.tryAcquire('a')).toMatchObject({ state: 'held' })
  })

  test('keeps claims waiting until it reconnects or their waitMs elapses', async () => {
    const { clock, store, locksmith } = createFixture()
    await store.disconnect()
    const withoutTimeout = locksmith.acquire('a')
    const withTimeout = getRejection(locksmith.acquire('a', { waitMs: 5_000 }))
    await clock.advance(5_000)
    expect(await withTimeout).toMatchObject(CODE.unavailable)
    await store.reconnect()
    expect((await withoutTimeout).state).toBe('held')
  })

  test('leaves a held lock unknown, and held again after a reconnect within the lease', async () => {
    const { clock, store, locksmith } = createFixture({ ttlMs: 30_000 })
    const lock = await locksmith.acquire('a')
    await store.disconnect()
    await clock.advance(20_000)
    expect([lock.state, lock.signal.aborted]).toEqual(['unknown', false])
    await store.reconnect()
    expect(lock.state).toBe('held')
    await clock.advance(60_000)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('loses a held lock when its lease expires, before another locksmith can acquire it', async () => {
    const { clock, store, locksmith, other } = createFixture({ ttlMs: 30_000 })
    const lock = await locksmith.acquire('a')
    await store.disconnect()
    await clock.advance(30_000)
    expect(lock.signal.reason).toMatchObject(CODE.lost)
    await store.reconnect()
    expect(await other.tryAcquire('a')).toMatchObject({ state: 'held' })
  })

  test('delivers a grant from the outage after it reconnects', async () => {
    const { clock, store, locksmith, other } = createFixture()
    await other.acquire('a')
    const waiting = locksmith.acquire('a', { waitMs: 60_000 })
    await clock.advance(0)
    await store.disconnect()
    await store.loseLock('a')
    await store.reconnect()
    expect((await waiting).state).toBe('held')
  })

  test('tolerates repeated disconnect() and reconnect() calls', async () => {
    const { store, locksmith } = createFixture()
    await store.reconnect()
    await store.disconnect()
    await store.disconnect()
    await store.reconnect()
    expect(await locksmith.tryAcquire('a')).toMatchObject({ state: 'held' })
  })

  test('does not notify a closed locksmith', async () => {
    const { store, locksmith } = createFixture()
    const lock = await locksmith.acquire('a')
    await locksmith.close()
    const events = await collectEvents('halocksmith:unknown', async () => {
      await store.disconnect()
      await store.reconnect()
    })
    expect([lock.state, events]).toEqual(['released', []])
  })
})

describe('close() after an outage, without advancing the clock', () => {
  /** Work that an application may have outstanding during an outage. */
  const scenarios: [string, (fixture: Fixture) => Promise<unknown>][] = [
    [
      'a claim that timed out',
      ({ clock, locksmith }) => advanceAndAwait(clock, 5_000, getRejection(locksmith.acquire('a', { waitMs: 5_000 }))),
    ],
    [
      'a claim that timed out long ago',
      ({ clock, locksmith }) => advanceAndAwait(clock, 90_000, getRejection(locksmith.acquire('a', { waitMs: 5_000 }))),
    ],
    ['a waiting claim', async ({ locksmith }) => void locksmith.acquire('a').catch(() => {})],
    ['a held lock', async () => {}],
    ['a pending release', async ({ lock }) => void lock.release().catch(() => {})],
  ]

  test.each(scenarios)('resolves with %s and leaves no state', async (_, startWork) => {
    const fixture = createFixture({ ttlMs: 100_000 })
    const { store, locksmith, other } = fixture
    const lock = await locksmith.acquire('held')
    await store.disconnect()
    await startWork({ ...fixture, lock })
    await store.reconnect()
    await locksmith.close()
    expect(await other.query()).toEqual({ held: [], pending: [] })
  })

  test.each(scenarios)('resolves with %s while the store is still disconnected', async (_, startWork) => {
    const fixture = createFixture({ ttlMs: 100_000 })
    const lock = await fixture.locksmith.acquire('held')
    await fixture.store.disconnect()
    await startWork({ ...fixture, lock })
    expect(await fixture.locksmith.close()).toBeUndefined()
  })

  test('release() reports a loss if the clock advances past the lease, and otherwise rejects with the reason', async () => {
    const { clock, store, locksmith } = createFixture({ ttlMs: 3_000 })
    const [a, b] = [await locksmith.acquire('a'), await locksmith.acquire('b')]
    await store.disconnect()
    const releasing = a.release()
    await clock.advance(3_000)
    expect(await releasing).toEqual({ released: false, reason: 'lost' })
    expect(b.state).toBe('lost')
    await store.reconnect()
    const c = await locksmith.acquire('c')
    await store.disconnect()
    expect(await getRejection(c.release())).toMatchObject({
      ...CODE.unavailable,
      message: expect.stringContaining('its clock is not advancing'),
    })
  })
})

test('a second locksmith acts as another process: busy, timed out, then granted', async () => {
  const { clock, locksmith, other } = createFixture()
  const otherLock = await other.acquire('a')
  expect(await locksmith.tryAcquire('a')).toBeNull()
  const timingOut = getRejection(locksmith.acquire('a', { waitMs: 5_000 }))
  await clock.advance(5_000)
  expect(await timingOut).toMatchObject({
    ...CODE.timeout,
    message: expect.stringContaining('Failed to acquire lock "a" within 5000 ms: "a" is held by this process'),
  })
  const acquiring = locksmith.acquire('a')
  await otherLock.release()
  expect((await acquiring).fencingToken).toBeGreaterThan(otherLock.fencingToken)
})

describe('the lock function of halocksmith 2', () => {
  // The store overrides any server addresses in the application's options.
  const config = { nodes: ['redis.internal:6379'], prefix: 'app:', timeout: 30, retries: 5, retryTimeout: 1_000, password: 'x' }

  test('works with a TestStore', async () => {
    const { clock, store, other } = createFixture()
    const lock = halocksmith({ ...config, store })
    const release = await new Promise<any>((resolve, reject) => lock('a', (err, release) => (err ? reject(err) : resolve(release))))
    expect(await other.tryAcquire('a')).toBeNull()
    await store.loseLock('a')
    expect(release.signal.aborted).toBe(true)
    expect(await getRejection(release())).toMatchObject({ message: 'you released your lock after expiration on key: a' })

    await other.acquire('b')
    const timingOut = new Promise((resolve) => lock('b', resolve))
    await clock.advance(5_000)
    expect(await timingOut).toMatchObject(CODE.timeout)

    await store.disconnect()
    const down = new Promise((resolve) => lock('c', resolve))
    await clock.advance(5_000)
    expect(await down).toMatchObject(CODE.unavailable)
  })
})

describe("with a test runner's fake timers", () => {
  afterEach(() => void vi.useRealTimers())

  test('the store follows the fake timers if it has no clock option', async () => {
    vi.useFakeTimers()
    const store = new TestStore()
    const locksmith = createLocksmith({ store, ttlMs: 30_000 })
    const lock = await locksmith.acquire('a')
    const timingOut = getRejection(createLocksmith({ store }).acquire('a', { waitMs: 60_000 }))
    await vi.advanceTimersByTimeAsync(60_000)
    expect([lock.state, await timingOut]).toMatchObject(['held', CODE.timeout])
    await store.disconnect()
    await vi.advanceTimersByTimeAsync(30_000)
    expect(lock.state).toBe('lost')
  })

  test('a waiter receives its grant without advancing the timers', async () => {
    // Jest fakes all of these by default.
    vi.useFakeTimers({ toFake: ['setTimeout', 'setImmediate', 'performance', 'queueMicrotask'] })
    const store = new TestStore()
    const otherLock = await createLocksmith({ store }).acquire('a')
    const acquiring = createLocksmith({ store }).acquire('a')
    await vi.advanceTimersByTimeAsync(0)
    await otherLock.release()
    expect((await acquiring).state).toBe('held')
  })

  test('a FakeClock advances only through its own advance()', async () => {
    vi.useFakeTimers()
    const { clock, locksmith, other } = createFixture()
    await other.acquire('a')
    const outcome = { error: undefined }
    void getRejection(locksmith.acquire('a', { waitMs: 5_000 })).then((error) => (outcome.error = error))
    await vi.advanceTimersByTimeAsync(60_000)
    expect(outcome.error).toBeUndefined()
    await clock.advance(5_000)
    expect(outcome.error).toMatchObject(CODE.timeout)
  })
})
