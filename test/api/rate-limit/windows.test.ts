// Limiters with the same name and different windows.

import { describe, expect, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { createRateLimiter, type RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { getRejection, useLocksmiths } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

const MINUTE_MS = 60_000
const HOUR_MS = 3_600_000
const DAY_MS = 86_400_000
const openLocksmith = useLocksmiths()

const create = (locksmith: Locksmith, windowMs: number, limits: Partial<RateLimiterOptions>) =>
  createRateLimiter(locksmith, 'api', { windowMs, ...limits })

describeEachStore((store) => {
  test.each([{ maxCalls: 2 }, { maxWeight: 2 }, { maxCalls: 2, maxWeight: 9, concurrency: 1 }])(
    'with %j, calls reject if a daily window has used up their quota',
    async (limits) => {
      const daily = create(store.create(), DAY_MS, { maxCalls: 100, maxWeight: 100 })
      await Promise.all([1, 2].map(() => daily.using(() => {})))

      const { using, tryUsing, status } = create(store.create(), 1_000, limits)
      const message = expect.stringMatching(/limiter "api": its windowMs is 1000, .* about 86\d00000 ms\. Give each window its own name/)
      const conflict = { code: 'LOCK_CONFLICT', message }
      expect(await Promise.all([1, 2, 3].map(() => getRejection(using(() => {}))))).toMatchObject([conflict, conflict, conflict])
      await expect(tryUsing(() => {})).rejects.toMatchObject(conflict)
      await vi.waitFor(async () => expect(await status()).toMatchObject({ waiting: 0 }), { timeout: 20_000 })
    },
  )

  test('a window of a second rejects in the callback of a window of a minute', async () => {
    const locksmith = store.create()
    const [outer, inner] = [create(locksmith, MINUTE_MS, { maxCalls: 100 }), create(locksmith, 1_000, { maxCalls: 1 })]
    for (const call of [inner.using, inner.tryUsing]) {
      await expect(outer.using<unknown>(() => call(() => {}))).rejects.toMatchObject({ code: 'LOCK_CONFLICT' })
    }
  })
})

describe('on a fake clock', () => {
  /** Makes calls with one window, and returns another limiter of 2 calls on the same locksmith. */
  async function changeWindow(fromMs: number, toMs: number, callCount: number) {
    const clock = new FakeClock(0)
    const store = new TestStore({ clock })
    const locksmith = openLocksmith({ store })
    for (let i = 0; i < callCount; i++) await create(locksmith, fromMs, { maxCalls: 100 }).using(() => {})
    return { clock, store, limiter: create(locksmith, toMs, { maxCalls: 2 }) }
  }

  test.each([
    [HOUR_MS, HOUR_MS / 2],
    [HOUR_MS, HOUR_MS / 6],
    [MINUTE_MS, 1_000],
    [MINUTE_MS, HOUR_MS],
  ])('after a change from %i to %i ms, a call waits for the earlier ones', async (fromMs, toMs) => {
    const { clock, limiter } = await changeWindow(fromMs, toMs, 2)
    expect(await limiter.tryUsing(() => {})).toMatchObject({ ran: false })
    const call = limiter.using(() => clock.now())
    await clock.advance(1.1 * fromMs)
    expect(await call).toBeGreaterThanOrEqual(fromMs)
  })

  test('calls go on if a daily window has left room for them', async () => {
    const { clock, limiter } = await changeWindow(DAY_MS, 1_000, 1)
    const calls = [1, 2, 3].map((value) => limiter.using(() => value))
    await clock.advance(3_000)
    expect(await Promise.all(calls)).toEqual([1, 2, 3])
  })

  test('a call rejects although the calls of a longer window keep expiring', async () => {
    const { clock, store, limiter } = await changeWindow(HOUR_MS, 10_000, 0)
    const hourly = create(openLocksmith({ store }), HOUR_MS, { maxCalls: 1_000 })
    for (let elapsedMs = 0; elapsedMs < HOUR_MS; elapsedMs += 30_000) {
      await hourly.using(() => {})
      await clock.advance(30_000)
    }
    const rejection = getRejection(limiter.using({ waitMs: MINUTE_MS }, () => {}))
    await clock.advance(MINUTE_MS)
    expect(await rejection).toMatchObject({ code: 'LOCK_CONFLICT' })
  })

  test('a waitMs of 0 rejects with the conflict too', async () => {
    const { limiter } = await changeWindow(DAY_MS, 1_000, 2)
    await expect(limiter.using({ waitMs: 0 }, () => {})).rejects.toMatchObject({ code: 'LOCK_CONFLICT' })
  })

  test('a long pause is no conflict, and costs at most one query a minute', async () => {
    const { clock, store, limiter } = await changeWindow(1_000, 1_000, 0)
    await limiter.pause(10 * MINUTE_MS)
    expect(await limiter.tryUsing(() => {})).toMatchObject({ ran: false })
    const query = vi.spyOn(store, 'query')
    const calls = [1, 2].map((value) => limiter.using(() => value))
    await clock.advance(11 * MINUTE_MS)
    expect(await Promise.all(calls)).toEqual([1, 2])
    expect(query.mock.calls.length).toBeLessThanOrEqual(11)
  })
})
