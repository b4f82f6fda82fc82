// Unit tests that replace or wrap a rate limiter.

import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { createRateLimiter, type RateLimitCallOptions, type RateLimiter, type RateLimitResult } from 'halocksmith/rate-limit'
import { TestStore } from 'halocksmith/testing'

type Callback<T> = () => T | Promise<T>

const unlimited: RateLimiter = {
  using: async <T,>(first: RateLimitCallOptions | Callback<T>, second?: Callback<T>) => (second ?? (first as Callback<T>))(),
  tryUsing: async () => ({ ran: false, retryAfterMs: 1_000 }),
}
assert.equal(await unlimited.using({ weight: 2 }, () => 'stub'), 'stub')

class CountingLimiter implements RateLimiter {
  weight = 0
  constructor(private readonly inner: RateLimiter) {}

  using = <T,>(first: RateLimitCallOptions | Callback<T>, second?: Callback<T>): Promise<T> => {
    const options = typeof first === 'function' ? {} : first
    this.weight += options.weight ?? 1
    return this.inner.using(options, second ?? (first as Callback<T>))
  }
  tryUsing = async (): Promise<RateLimitResult<never>> => ({ ran: false, retryAfterMs: 1 })
}

const locksmith = createLocksmith({ store: new TestStore() })
const limiter = createRateLimiter(locksmith, 'api', { windowMs: 3_600_000, maxCalls: 40, maxWeight: 80, concurrency: 2 })
const counting = new CountingLimiter(limiter)
for (let i = 0; i < 40; i++) assert.equal(await counting.using({ weight: 2 }, () => i), i)
assert.equal(counting.weight, 80)
assert.equal((await limiter.tryUsing(assert.fail)).ran, false)
await locksmith.close()
console.log('ok')
