// How many pools a rate limiter needs, and when it does without them.

import { expect, test, vi } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'

const LIMITS = { windowMs: 60_000, maxWeight: 1_000_000 }
const CORRECTED = { weight: 100, actualWeight: () => 1 }
const open = useLocksmiths()

test('calls that are spread over a window of an hour leave a holder for each hundredth of it', async () => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const { using, status } = createRateLimiter(open({ store }), 'api', { windowMs: 3_600_000, maxCalls: 1_000 })
  for (let i = 0; i < 180; i++) {
    await using(() => {})
    await clock.advance(20_000)
  }
  expect((await status()).calls).toBe(180)
  expect((await store.query({})).held.length).toBeLessThanOrEqual(101)
})

test('a wrapper that changes the names of a built-in store keeps its refunds', async () => {
  const addPrefix = (first: string | { name: string }) =>
    typeof first === 'string' ? `app:${first}` : { ...first, name: `app:${first.name}` }
  const store = new Proxy(new TestStore({ clock: new FakeClock() }), {
    get(target, key) {
      const value = Reflect.get(target, key)
      if (typeof value !== 'function') return value
      if (!['acquire', 'renew', 'release', 'query', 'replacePermits'].includes(key as string)) return value.bind(target)
      return (first: string, ...rest: unknown[]) => value.call(target, addPrefix(first), ...rest)
    },
  })
  const { using, status } = createRateLimiter(open({ store }), 'api', LIMITS)
  await using(CORRECTED, () => {})
  expect((await status()).weight).toBe(1)
})

test.each([100, 1_000])('%i running calls leave a bounded number of receipts and holders, and all get their refund', async (count) => {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  const poolPermits = vi.spyOn(store, 'poolPermits')
  const { using, status } = createRateLimiter(open({ store }), 'api', LIMITS)
  const reply = new Promise<void>((resolve) => clock.after(1_000, resolve))
  const calls = Array.from({ length: count }, () => using(CORRECTED, () => reply))
  await clock.advance(500)
  expect(poolPermits).toHaveBeenCalledTimes(Math.min(count, 256))
  expect((await store.query({})).held.length).toBeLessThan(20)
  await Promise.all([...calls, clock.advance(500)])
  poolPermits.mockClear()
  await using(CORRECTED, () => {})
  expect([poolPermits.mock.calls.length, (await status()).weight]).toEqual([2, count + 1])
})
