// Rate limits and owners.
import { createLocksmith, type HeldLock } from 'halocksmith'
import { createRateLimiter, type RateLimiter } from 'halocksmith/rate-limit'

const locksmith = createLocksmith({ url: 'file:.locks' })
const limiter: RateLimiter = createRateLimiter(locksmith, 'model', { windowMs: 60_000, maxCalls: 500, maxWeight: 200_000, concurrency: 8 })

export async function call(): Promise<number> {
  const answer: string = await limiter.using({ weight: 1_200, priority: 1, waitMs: 5_000 }, async () => 'answer')
  const result = await limiter.tryUsing(() => answer)
  // @ts-expect-error: a refused call has no value
  result.value.length
  return result.ran ? result.value.length : result.retryAfterMs
}

// @ts-expect-error: windowMs is required
createRateLimiter(locksmith, 'model', { maxCalls: 500 })

export async function step(owner: string): Promise<string | undefined> {
  await locksmith.acquire('cart:7', { owner })
  const lock: HeldLock = await locksmith.restore({ name: 'cart:7', owner })
  return (await locksmith.query({ name: lock.name })).held[0]?.owner
}
