import { once } from 'node:events'
import { describe, expect, test } from 'vitest'
import { LockLostError } from '../../src/index.js'
import { errorOf, free, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { LEASE_MS, outlastLease, RENEWAL_DUE_MS, skipAhead } from '../support/real-clocks.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

/** How long a lock is held: renewals, their ends, release, loss and force. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

/** Resolves when the signal has fired. */
async function firing(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort')
}

describe('renewal', () => {
  test('keeps a lock for longer than its lease', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k', { ttlMs: LEASE_MS })
    await outlastLease(lock)
    expect(await b.tryAcquire('k')).toBeNull()
    await expect(lock.release()).resolves.toEqual({ released: true })
    expect((await b.acquire('k')).fencingToken).toBeGreaterThan(lock.fencingToken)
  })

  test('that is switched off ends the lock with its lease, and its holder knows it by then', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    await b.using('warm-up', () => {})
    const lock = await a.acquire('k', { ttlMs: 200, autoExtend: false })
    const fired = firing(lock.signal)
    const next = await b.acquire('k')

    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
    expect(lock.state).toBe('lost')
    await fired
    expect(lock.signal.reason).toBeInstanceOf(LockLostError)
  })

  test('ends so that the lock is over after maxHoldMs', async () => {
    const lock = await makeLocksmith().acquire('k', { ttlMs: 600_000, maxHoldMs: 800_000 })
    await skipAhead(400_000)
    await until(() => lock.remainingMs > 200_000, { what: 'it is renewed' })
    // The renewal was cut short, and no other follows.
    expect(lock.remainingMs).toBeLessThanOrEqual(400_000)
    await skipAhead(300_000)
    expect(lock.state).toBe('held')
    await skipAhead(100_000)
    expect(lock.signal.reason).toBeInstanceOf(LockLostError)
  })

  test('asks for no longer a lease than maxHoldMs', async () => {
    const lock = await makeLocksmith().acquire('k', { maxHoldMs: 400 })
    expect(lock.remainingMs).toBeLessThanOrEqual(400)
  })
})

describe('minHoldMs', () => {
  test('lets others in no sooner, though the release resolves at once', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    await Promise.all([a, b].map((one) => one.using('warm-up', () => {})))
    const askedAtMs = performance.now()
    const lock = await a.acquire('k', { minHoldMs: 400 })
    await expect(lock.release()).resolves.toEqual({ released: true })
    // After a standstill that time may be over, and the attempt succeed.
    if ((await b.tryAcquire('k')) === null) await b.acquire('k')
    expect(performance.now() - askedAtMs).toBeGreaterThan(395)
  })

  test('costs nothing once it is over', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k', { minHoldMs: 30 })
    const grantedAtMs = performance.now()
    await until(() => performance.now() - grantedAtMs > 35)
    await lock.release()
    expect(await b.tryAcquire('k')).not.toBeNull()
  })

  test('holds beyond the lease if need be', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k', { ttlMs: 30_000, minHoldMs: 600_000 })
    await lock.release()
    expect(await b.tryAcquire('k')).toBeNull()
    expect((await b.query({ name: 'k' })).held[0]?.expiresInMs).toBeGreaterThan(500_000)
  })
})

describe('extend', () => {
  test('makes the lease longer here and there', async () => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k', { ttlMs: 5_000, autoExtend: false })
    await lock.extend(60_000)
    expect(lock.remainingMs).toBeGreaterThan(50_000)
    const { held } = await locksmith.query({ name: 'k' })
    expect(held[0]?.expiresInMs).toBeGreaterThan(50_000)
    await lock.extend(1_000)
    expect(lock.remainingMs).toBeGreaterThan(50_000)
  })

  test.each(['released', 'forced', 'flushed'])('after it was %s rejects with LOCK_LOST, and re-creates nothing', async (how) => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k')
    if (how === 'released') await lock.release()
    if (how === 'forced') await makeLocksmith().forceRelease('k')
    if (how === 'flushed') await redis.flush()
    expect(await errorOf(lock.extend())).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
    expect(await errorOf(lock.extend())).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
    expect(() => lock.assertHeld()).toThrow(LockLostError)
    await redis.expectOnlyTokens()
  })
})

describe('release', () => {
  test('twice, at once or one after the other', async () => {
    const lock = await makeLocksmith().acquire('k')
    expect(await Promise.all([lock.release(), lock.release()])).toEqual([{ released: true }, { released: true }])
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
    expect([lock.state, lock.remainingMs]).toEqual(['released', 0])
  })

  test('twice does not free the next holder', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k')
    await lock.release()
    const next = await b.acquire('k')
    await lock.release()
    await lock[Symbol.asyncDispose]()
    expect(await a.tryAcquire('k')).toBeNull()
    next.assertHeld()
  })

  test('after a loss says so, and does not free the next holder', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const lock = await a.acquire('k', { ttlMs: 100, autoExtend: false })
    const next = await b.acquire('k')
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    expect(await a.tryAcquire('k')).toBeNull()
    await expect(next.release()).resolves.toEqual({ released: true })
  })

  test('of a lock whose key is gone says so', async () => {
    const lock = await makeLocksmith().acquire('k')
    await redis.flush()
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
    expect(await redis.keys()).toEqual([])
  })

  test('after close says that it was released', async () => {
    const locksmith = makeLocksmith()
    const lock = await locksmith.acquire('k')
    await locksmith.close()
    await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
    expect(await errorOf(lock.extend())).toMatchObject({ code: 'LOCK_LOST' })
  })
})

describe('forceRelease', () => {
  test("fires the victims' signals without a renewal, and lets the next in", async () => {
    const [a, b, operator] = [makeLocksmith(), makeLocksmith(), makeLocksmith()]
    await operator.using('warm-up', () => {})
    // No renewal is due during the test, so only a message can tell it.
    const victim = await a.acquire('k', { ttlMs: 3_600_000 })
    const fired = firing(victim.signal)
    const waiting = b.acquire('k')
    await waitersOf(operator, 'k')
    await expect(operator.forceRelease('k')).resolves.toBe(1)
    const next = await waiting
    await fired
    expect(victim.signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
    expect(next.fencingToken).toBeGreaterThan(victim.fencingToken)
    await expect(victim.release()).resolves.toEqual({ released: false, reason: 'lost' })
    next.assertHeld()
  })

  test('removes every holder, and says how many', async () => {
    const [a, b] = [makeLocksmith(), makeLocksmith()]
    const semaphore = a.semaphore('k', 5)
    const victims = [await semaphore.acquire({ permits: 2 }), await semaphore.acquire(), await b.semaphore('k', 5).acquire()]
    const fired = victims.map(({ signal }) => firing(signal))
    await expect(b.forceRelease('k')).resolves.toBe(3)
    await Promise.all(fired)
    expect(victims.map(({ state }) => state)).toEqual(['lost', 'lost', 'lost'])
    await free(b, 'k')
    await redis.expectOnlyTokens()
  })

  test('of a free lock is nothing', async () => {
    const locksmith = makeLocksmith()
    await expect(locksmith.forceRelease('nobody')).resolves.toBe(0)
    expect(await redis.keys()).toEqual([])
  })
})

test('a lock that was flushed away is found lost at the next renewal', async () => {
  const lock = await makeLocksmith().acquire('k', { ttlMs: LEASE_MS })
  const fired = firing(lock.signal)
  await redis.flush()
  await skipAhead(RENEWAL_DUE_MS)
  await fired
  expect(lock.signal.reason.message).toContain('the server no longer has it')
})
