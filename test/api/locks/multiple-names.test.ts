import { describe, expect, test } from 'vitest'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease, useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'

/** Acquiring several names in one call is all-or-nothing, and two such calls cannot deadlock. */

useWaitsAfterReply()

describeEachStore((store) => {
  const { create, redis } = store

  describe('several names', () => {
    test('are deduplicated and held as one lock', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire(['y', 'x', 'y'])
      expect(lock).toMatchObject({ names: ['x', 'y'], name: 'x, y', state: 'held' })
      for (const name of ['x', 'y']) expect(await b.tryAcquire(name)).toBeNull()
      const { held } = await b.query()
      expect(held.map(({ fencingToken }) => fencingToken)).toEqual([lock.fencingToken, lock.fencingToken])
      await expect(lock.release()).resolves.toEqual({ released: true })
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'already released' })
      for (const name of ['x', 'y']) expect(await b.tryAcquire(name)).not.toBeNull()
    })

    test('behave like an ordinary lock if the list has one name', async () => {
      const lock = await create().acquire(['x'])
      expect(lock).toMatchObject({ name: 'x', names: ['x'] })
    })

    test('work with tryAcquire and using', async () => {
      const [a, b] = [create(), create()]
      await a.using(['x', 'y'], async (lock) => {
        expect(lock.names).toEqual(['x', 'y'])
        expect(await b.tryAcquire(['w', 'y'])).toBeNull()
        // The failed attempt released the name that it had acquired.
        expect(await b.tryAcquire('w')).not.toBeNull()
      })
      expect(await b.tryAcquire(['x', 'y'])).not.toBeNull()
    })

    test('are lost as a whole if one is lost, and release() reports the loss and releases the others', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire(['x', 'y'])
      const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve, { once: true }))
      await b.forceRelease('y')
      await lost
      expect(lock.state).toBe('lost')
      expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'y' })
      expect(() => lock.assertHeld()).toThrow('"y"')
      expect(await b.tryAcquire('x')).toBeNull()
      await expect(lock.release()).resolves.toEqual({ released: false, reason: 'lost' })
      expect(await b.tryAcquire('x')).not.toBeNull()
    })

    test('are renewed and extended together', async () => {
      const [a, b] = [create(), create()]
      const lock = await a.acquire(['x', 'y'], { ttlMs: LEASE_MS })
      await outlastLease(lock)
      expect(await b.tryAcquire(['y'])).toBeNull()
      await lock.extend(60_000)
      expect(lock.remainingMs).toBeGreaterThan(50_000)
    })
  })

  describe('holds none of the names', () => {
    test.each(['x', 'y'])('if %s stays busy for waitMs', async (busy) => {
      const [a, b] = [create(), create()]
      const blocking = await a.acquire(busy)
      const startMs = performance.now()
      expect(await getRejection(b.acquire(['x', 'y'], { waitMs: 500 }))).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'x, y' })
      expect(performance.now() - startMs).toBeGreaterThanOrEqual(499)
      expect(await a.tryAcquire(busy === 'x' ? 'y' : 'x')).not.toBeNull()
      blocking.assertHeld()
      await waitForWaiters(a, busy, 0)
    })

    test('if the signal aborts', async () => {
      const [a, b] = [create(), create()]
      await a.acquire('y')
      const controller = new AbortController()
      const acquiring = b.acquire(['x', 'y'], { signal: controller.signal })
      await waitForWaiters(a, 'y')
      controller.abort('reason')
      expect(await getRejection(acquiring)).toBe('reason')
      await a.acquire('x', { waitMs: 20_000 })
      await waitForWaiters(a, 'y', 0)
    })

    test('if the server lost one of them, whose next holder then has a smaller token', async () => {
      const [a, b] = [create(), create()]
      const blocking = await a.acquire('y')
      const rejection = getRejection(b.acquire(['x', 'y']))
      await waitForWaiters(a, 'y')
      await store.loseLocks('x')
      const next = await a.acquire('x')
      await blocking.release()
      expect(await rejection).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'x' })
      expect(await a.tryAcquire('y')).not.toBeNull()
      expect(await next.release()).toEqual({ released: true })
    })

    if (redis)
      test('if one name has a conflict', async () => {
        const [a, b] = [create(), create()]
        await redis.command('SET', '__halocksmith:{y}', 'theirs')
        expect(await getRejection(b.acquire(['x', 'y']))).toMatchObject({ code: 'LOCK_CONFLICT', key: 'y' })
        expect(await a.tryAcquire('x')).not.toBeNull()
      })
  })

  test('does not deadlock when overlapping names are requested in opposite orders', async () => {
    const locksmiths = [create(), create(), create()]
    const orders = [
      ['a', 'b', 'c'],
      ['c', 'b', 'a'],
      ['b', 'c'],
      ['c', 'a'],
    ]
    const heldNames: string[] = []
    let overlaps = 0
    await Promise.all(
      Array.from({ length: 60 }, async (_, i) => {
        const names = orders[i % orders.length] as string[]
        await locksmiths[i % locksmiths.length]!.using(names, async () => {
          if (names.some((name) => heldNames.includes(name))) overlaps += 1
          heldNames.push(...names)
          await new Promise((resolve) => setImmediate(resolve))
          for (const name of names) heldNames.splice(heldNames.indexOf(name), 1)
        })
      }),
    )
    expect([overlaps, heldNames]).toEqual([0, []])
    await store.expectNoLocks()
  })
})
