/** The public interface of a rate limiter. */

import { LockOptionError, type Locksmith } from '../api.js'
import { readOption } from '../checks.js'
import { Limiter } from './limiter.js'
import { checkCapacity, checkLimiterOptions, type RateLimitCallOptions, type RateLimiterOptions } from './options.js'

/** The result of `tryUsing()`: the callback's value, or an estimate of when there will be room for it, in milliseconds. */
export type RateLimitResult<T> = { ran: true; value: T } | { ran: false; value?: undefined; retryAfterMs: number }

/** Limits how many callbacks start within any window, across all processes that use the same store and name. */
export interface RateLimiter {
  /**
   * Waits until the limits allow another call, runs `fn`, and resolves to its result. A call that throws has used its quota too.
   *
   * @throws LockTimeoutError if `fn` could not start within `waitMs`
   * @throws LockOptionError if an option is invalid, or `weight` exceeds `maxWeight`
   * @throws LockConflictError if a limiter with the same name and a much longer window has used up the quota
   * @throws the error of `fn`, or any error of `Locksmith.acquire()`
   * @example const rates = await limiter.using(() => fetchRates())
   */
  using<T>(this: void, fn: () => T | Promise<T>): Promise<T>
  /** Waits until the limits allow a call with these options, runs `fn`, and resolves to its result. */
  using<T>(this: void, options: RateLimitCallOptions<T>, fn: () => T | Promise<T>): Promise<T>
  /** Runs `fn` if the limits allow it now, and otherwise resolves to `{ ran: false, retryAfterMs }`. */
  tryUsing<T>(this: void, fn: () => T | Promise<T>): Promise<RateLimitResult<T>>
  /** Runs `fn` if the limits allow a call with these options now. `waitMs` has no effect. */
  tryUsing<T>(this: void, options: RateLimitCallOptions<T>, fn: () => T | Promise<T>): Promise<RateLimitResult<T>>
}

/** The result of `status()`: a snapshot of all processes. A limit that is not set counts 0. */
export interface RateLimitStatus {
  /** The calls of the current window. */
  calls: number
  /** Their total weight. */
  weight: number
  /** The calls that are waiting. The count of another process can be two seconds old. */
  waiting: number
  /** An estimate of when the quota has room for another call, in milliseconds, including the rest of a pause. 0 if it has room now. */
  retryAfterMs: number
}

/** The rate limiter that `createRateLimiter()` returns. A test double needs only the members of {@link RateLimiter}. */
export interface ControllableRateLimiter extends RateLimiter {
  /**
   * Gives no process new quota for `ms` milliseconds, for example after a 429. The pause outlives this process, and overlapping pauses end
   * with the latest. Zero or less does nothing. Resolves when the store has the pause.
   *
   * @throws LockOptionError if `ms` is not a number, or is more than a year
   * @throws LockUnavailableError if the store is unreachable for the whole pause, or for the `waitMs` of the locksmith
   * @example await limiter.pause(30_000)
   */
  pause(this: void, ms: number): Promise<void>
  /**
   * Returns the usage of all processes. Uses no quota.
   *
   * @throws LockUnavailableError if the store is unreachable
   * @example const { calls, waiting } = await limiter.status()
   */
  status(this: void): Promise<RateLimitStatus>
}

/**
 * Creates a rate limiter. It contacts the store only when it is used.
 *
 * @param name its locks are named `<name>:calls`, `<name>:weight`, `<name>:concurrency` and `<name>:queue`
 * @throws LockOptionError if an argument is invalid
 * @example const limiter = createRateLimiter(locksmith, 'model', { windowMs: 60_000, maxCalls: 500, maxWeight: 200_000 })
 */
export function createRateLimiter(locksmith: Locksmith, name: string, options: RateLimiterOptions): ControllableRateLimiter {
  if (readOption('locksmith', typeof locksmith, () => typeof locksmith?.semaphore !== 'function')) {
    throw new LockOptionError('locksmith', typeof locksmith, 'must come from createLocksmith()')
  }
  if (typeof name !== 'string') throw new LockOptionError('name', name, 'must be a string')

  const limits = checkLimiterOptions(options)
  const limiter = new Limiter(locksmith, name, limits)
  checkCapacity(limits, limiter.services)

  return Object.freeze({
    using: async <T>(...args: unknown[]) => ((await limiter.run<T>(args, false)) as { value: T }).value,
    async tryUsing<T>(...args: unknown[]): Promise<RateLimitResult<T>> {
      const result = await limiter.run<T>(args, true)
      return 'value' in result ? { ran: true, ...result } : { ran: false, ...result }
    },
    pause: (ms: number) => limiter.pause(ms),
    async status() {
      const { calls, weight, waiting, retryAfterMs } = await limiter.summarize()
      return { calls, weight, waiting, retryAfterMs }
    },
  })
}
