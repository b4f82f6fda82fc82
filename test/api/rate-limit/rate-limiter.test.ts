import { expect, test } from 'vitest'
import { createRateLimiter, type RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'

/** A window that does not end during a test. */
const HOUR_MS = 3_600_000

useWaitsAfterReply()

describeEachStore((store) => {
  const create = (options: Partial<RateLimiterOptions>, locksmith = store.create()) =>
    createRateLimiter(locksmith, 'api', { windowMs: HOUR_MS, ...options })

  test('the callbacks that start in any window stay within both limits, also if they fail', async () => {
    const limits = { windowMs: 200, maxCalls: 6, maxWeight: 10 }
    const starts: { atMs: number; weight: number }[] = []
    const calls = [create(limits), create(limits), create(limits)].flatMap(({ using }) =>
      [1, 1, 4, 1, 1, 1].map((weight, index) =>
        using({ weight }, () => {
          starts.push({ atMs: performance.now(), weight })
          if (index === 0) throw new Error('failed')
          return index
        }).catch(({ message }) => message),
      ),
    )
    expect(await Promise.all(calls)).toEqual([1, 2, 3].flatMap(() => ['failed', 1, 2, 3, 4, 5]))
    for (const first of starts) {
      const inWindow = starts.filter(({ atMs }) => atMs >= first.atMs && atMs < first.atMs + limits.windowMs)
      expect(inWindow.length).toBeLessThanOrEqual(limits.maxCalls)
      expect(inWindow.reduce((sum, { weight }) => sum + weight, 0)).toBeLessThanOrEqual(limits.maxWeight)
    }
  })

  test('a call that is delayed by a blocked event loop counts from its start', async () => {
    const { using } = create({ windowMs: 300, maxCalls: 2 })
    const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
    const now = () => performance.now()
    const [, ...startsMs] = await Promise.all([using(block), using(now), using(now), using(now)])
    const [first = 0, , last = 0] = startsMs.sort((a, b) => a - b)
    expect(last - first).toBeGreaterThanOrEqual(300)
  })

  test('the quota outlives its locksmith, and tryUsing() tells when it returns', async () => {
    const locksmith = store.create()
    const limits = { maxCalls: 3, maxWeight: 10 }
    const results = await Promise.all([1, 2, 3].map((value) => create(limits, locksmith).tryUsing(() => value)))
    expect(results).toEqual([1, 2, 3].map((value) => ({ ran: true, value })))
    await locksmith.close()
    const result = await create(limits).tryUsing(() => 4)
    expect(result).toEqual({ ran: false, retryAfterMs: expect.closeTo(HOUR_MS, -5) })
  })

  test.each(['waitMs', 'signal', 'tryUsing', 'close'])('a call that ends by %s gives its quota back', async (end) => {
    const [locksmith, observer] = [store.create(), store.create()]
    const limiter = create({ maxCalls: 1, maxWeight: 10 }, locksmith)
    await limiter.using(() => {})
    const controller = new AbortController()
    const options = { weight: 5, signal: controller.signal, ...(end === 'waitMs' && { waitMs: 300 }) }
    const outcome = end === 'tryUsing' ? limiter.tryUsing(options, () => {}) : getRejection(limiter.using(options, () => {}))
    if (end === 'signal' || end === 'close') await waitForWaiters(observer, 'api:calls')
    if (end === 'signal') controller.abort({ code: 'aborted' })
    if (end === 'close') await locksmith.close()
    const code = { waitMs: 'LOCK_TIMEOUT', signal: 'aborted', close: 'LOCK_CLOSED' }[end]
    expect(await outcome).toMatchObject(code === undefined ? { ran: false } : { code })
    expect((await observer.query({ name: 'api:weight' })).held).toMatchObject([{ permits: 1 }])
  })

  test('the concurrency limit holds across locksmiths, and a call without a slot uses no quota', async () => {
    const limits = { maxCalls: 2, concurrency: 1 }
    const [first, second] = [create(limits), create(limits)]
    expect(await first.using(() => second.tryUsing(() => {}))).toEqual({ ran: false, retryAfterMs: 1_000 })
    expect(await second.tryUsing(() => 'second')).toEqual({ ran: true, value: 'second' })
  })

  test('a call without weight needs a concurrency slot, and occupies one', async () => {
    const limits = { maxWeight: 10, concurrency: 1 }
    const [first, second] = [create(limits), create(limits)]
    expect(await first.using(() => second.tryUsing({ weight: 0 }, () => {}))).toMatchObject({ ran: false })
    expect(await first.using({ weight: 0 }, () => second.tryUsing(() => {}))).toMatchObject({ ran: false })
  })

  test('each process applies its own limit while the limit changes', async () => {
    const [lower, higher] = [create({ maxCalls: 1 }), create({ maxCalls: 3 })]
    const outcomes: boolean[] = []
    for (const limiter of [lower, higher, lower, higher, higher]) outcomes.push((await limiter.tryUsing(() => {})).ran)
    expect(outcomes).toEqual([true, true, false, true, false])
  })
})
