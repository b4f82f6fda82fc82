import { once } from 'node:events'
import { describe, expect, test } from 'vitest'
import { LockLostError } from '../../../src/index.js'
import { getRejection, waitForWaiters, waitUntilFree } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease, RENEWAL_DUE_MS, skipAhead } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** The lifetime of a held lock: renewal, expiry, release, loss and forced release. */

/** Resolves when the signal has aborted. */
async function waitForAbort(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort')
}

describeEachStore((store) => {
  const { create, redis } = store

  describe('renewal', () => {
    test('keeps a lock for longer than its lease', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k', { ttlMs: LEASE_MS })
      await outlastLease(lock)
      expect(await b.tryAcquire('k')).toBeNull()
      await expect(lock.release()).resolves.toEqual({ released: true })
      expect((await b.acquire('k')).fencingToken).toBeGreaterThan(lock.fencingToken)
    })

    test('is disabled by autoExtend: false, and the holder sees the loss before the next holder acquires', async () => {
      const [a, b] = [create(), create()]
      await b.using('warm-up', () => {})
      const lock = await a.acquire('k', { ttlMs: 200, autoExtend: false })
      const aborted = waitForAbort(lock.signal)
      const next = await b.acquire('k')

      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
      expect(lock.state).toBe('lost')
      await aborted
      expect(lock.signal.reason).toBeInstanceOf(LockLostError)
    })

    test('stops so that the lock expires after maxHoldMs', async () => {
      const lock = await create().acquire('k', { ttlMs: 600_000, maxHoldMs: 800_000 })
      await skipAhead(400_000)
      await until(() => lock.remainingMs > 200_000, { description: 'the lock is renewed' })
      // The renewal was capped by maxHoldMs, and it is the last one.
      expect(lock.remainingMs).toBeLessThanOrEqual(400_000)
      await skipAhead(300_000)
      expect(lock.state).toBe('held')
      await skipAhead(100_000)
      expect(lock.signal.reason.message).toContain('its maxHoldMs of 800000 ms has elapsed')
      expect(lock.signal.reason).toBeInstanceOf(LockLostError)
    })

    test('caps the initial lease at maxHoldMs', async () => {
      const lock = await create().acquire('k', { maxHoldMs: 400 })
      expect(lock.remainingMs).toBeLessThanOrEqual(400)
    })
  })

  describe('minHoldMs', () => {
    test('blocks other claims until it elapses, although release() resolves immediately', async () => {
      const [a, b] = [create(), create()]
      await Promise.all([a, b].map((locksmith) => locksmith.using('warm-up', () => {})))
      const requestedAtMs = performance.now()
      const lock = await a.acquire('k', { minHoldMs: 400 })
      await expect(lock.release()).resolves.toEqual({ released: true })
      // After a machine stall, minHoldMs may have elapsed, and then the attempt succeeds.
      if ((await b.tryAcquire('k')) === null) await b.acquire('k')
      expect(performance.now() - requestedAtMs).toBeGreaterThan(395)
    })

    test('does not delay the release once it has elapsed', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k', { minHoldMs: 30 })
      const grantedAtMs = performance.now()
      await until(() => performance.now() - grantedAtMs > 35)
      await lock.release()
      expect(await b.tryAcquire('k')).not.toBeNull()
    })

    test('can exceed the lease', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k', { ttlMs: 30_000, minHoldMs: 600_000 })
      await lock.release()
      expect(await b.tryAcquire('k')).toBeNull()
      expect((await b.query({ name: 'k' })).held[0]?.expiresInMs).toBeGreaterThan(500_000)
    })
  })

  describe('extend', () => {
    test('extends the lease locally and on the server', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('k', { ttlMs: 5_000, autoExtend: false })
      await lock.extend(60_000)
      expect(lock.remainingMs).toBeGreaterThan(50_000)
      const { held } = await locksmith.query({ name: 'k' })
      expect(held[0]?.expiresInMs).toBeGreaterThan(50_000)
      await lock.extend(1_000)
      expect(lock.remainingMs).toBeGreaterThan(50_000)
    })

    test.each(['released', 'forced', 'flushed'])('rejects with LOCK_LOST and does not recreate a lock that was %s', async (how) => {
      const locksmith = create()
      const lock = await locksmith.acquire('k')
      if (how === 'released') await lock.release()
      if (how === 'forced') await create().forceRelease('k')
      if (how === 'flushed') await store.loseLocks()
      expect(await getRejection(lock.extend())).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
      expect(await getRejection(lock.extend())).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
      expect(() => lock.assertHeld()).toThrow(LockLostError)
      await store.expectNoLocks()
    })
  })

  describe('release', () => {
    test('can be called twice, concurrently or sequentially', async () => {
      const lock = await create().acquire('k')
      expect(await Promise.all([lock.release(), lock.release()])).toEqual([{ released: true }, { released: true }])
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
      expect([lock.state, lock.remainingMs]).toEqual(['released', 0])
    })

    test('does not release the next holder when called twice', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k')
      await lock.release()
      const next = await b.acquire('k')
      await lock.release()
      await lock[Symbol.asyncDispose]()
      expect(await a.tryAcquire('k')).toBeNull()
      next.assertHeld()
    })

    test('reports a lost lock, and does not release the next holder', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire('k', { ttlMs: 100, autoExtend: false })
      const next = await b.acquire('k')
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
      expect(await a.tryAcquire('k')).toBeNull()
      await expect(next.release()).resolves.toEqual({ released: true })
    })

    test('reports the lock as lost if its key was deleted', async () => {
      const lock = await create().acquire('k')
      await store.loseLocks()
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
      expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
      if (redis) expect(await redis.keys()).toEqual([])
    })

    test('reports "already released" after close()', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('k')
      await locksmith.close()
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
      expect(await getRejection(lock.extend())).toMatchObject({ code: 'LOCK_LOST' })
    })
  })

  describe('forceRelease', () => {
    test("aborts the holder's signal without waiting for a renewal, and grants the next waiter", async () => {
      const [a, b, operator] = [create(), create(), create()]
      await operator.using('warm-up', () => {})
      // No renewal is due during the test, so only a notification can report the loss.
      const victim = await a.acquire('k', { ttlMs: 3_600_000 })
      const aborted = waitForAbort(victim.signal)
      const waiting = b.acquire('k')
      await waitForWaiters(operator, 'k')
      await expect(operator.forceRelease('k')).resolves.toBe(1)
      const next = await waiting
      await aborted
      expect(victim.signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'k' })
      expect(next.fencingToken).toBeGreaterThan(victim.fencingToken)
      await expect(victim.release()).resolves.toEqual({ released: false, reason: 'lost' })
      next.assertHeld()
    })

    test('removes every holder and returns their number', async () => {
      const [a, b] = [create(), create()]
      const semaphore = a.semaphore('k', 5)
      const victims = [await semaphore.acquire({ permits: 2 }), await semaphore.acquire(), await b.semaphore('k', 5).acquire()]
      const aborted = victims.map(({ signal }) => waitForAbort(signal))
      await expect(b.forceRelease('k')).resolves.toBe(3)
      await Promise.all(aborted)
      expect(victims.map(({ state }) => state)).toEqual(['lost', 'lost', 'lost'])
      await waitUntilFree(b, 'k')
      await store.expectNoLocks()
    })

    test('returns 0 for a free lock', async () => {
      const locksmith = create()
      await expect(locksmith.forceRelease('nobody')).resolves.toBe(0)
      if (redis) expect(await redis.keys()).toEqual([])
    })
  })

  test('detects at the next renewal that a flush removed the lock', async () => {
    const lock = await create().acquire('k', { ttlMs: LEASE_MS })
    const aborted = waitForAbort(lock.signal)
    await store.loseLocks()
    await skipAhead(RENEWAL_DUE_MS)
    await aborted
    expect(lock.signal.reason.message).toContain('the store no longer has it')
  })
})
