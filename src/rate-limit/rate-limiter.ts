/** A rate limiter, built on semaphores. A call takes its concurrency slot first, so that calls with quota do not bunch up behind it. */

import { readOption } from '../checks.js'
import {
  type AcquireOptions,
  type HeldLock,
  LockOptionError,
  type Locksmith,
  LockUnavailableError,
  type Mutex,
  type Semaphore,
} from '../index.js'
import { waitAtMost } from '../util/async/timeout.js'
import { storeClock, systemClock } from '../util/time/clock.js'
import { checkCallOptions, checkLimiterOptions, type RateLimitCallOptions, type RateLimiterOptions } from './options.js'
import { Quota } from './quota.js'

/** The result of `tryUsing()`: the callback's value, or an estimate of when there will be room for it, in milliseconds. */
export type RateLimitResult<T> = { ran: true; value: T } | { ran: false; value?: undefined; retryAfterMs: number }

/** Limits how many callbacks start within any window, across all processes that use the same store and name. */
export interface RateLimiter {
  /**
   * Waits until the limits allow another call, runs `fn`, and resolves to its result. A call that throws has used its quota too.
   *
   * @throws LockTimeoutError if `fn` could not start within `waitMs`
   * @throws LockOptionError if an option is invalid, or `weight` exceeds `maxWeight`
   * @throws the error of `fn`, or any error of `Locksmith.acquire()`
   * @example const rates = await limiter.using(() => fetchRates())
   */
  using<T>(this: void, fn: () => T | Promise<T>): Promise<T>
  /** Waits until the limits allow a call with these options, runs `fn`, and resolves to its result. */
  using<T>(this: void, options: RateLimitCallOptions, fn: () => T | Promise<T>): Promise<T>
  /** Runs `fn` if the limits allow it now, and otherwise resolves to `{ ran: false, retryAfterMs }`. */
  tryUsing<T>(this: void, fn: () => T | Promise<T>): Promise<RateLimitResult<T>>
  /** Runs `fn` if the limits allow a call with these options now. `waitMs` has no effect. */
  tryUsing<T>(this: void, options: RateLimitCallOptions, fn: () => T | Promise<T>): Promise<RateLimitResult<T>>
}

/** The internal option that suppresses the warning `WAITING`, and keeps the order of arrival across processes. */
const LONG_WAIT = Symbol.for('halocksmith.longWait')
/** Nothing tells when a running call will end. */
const BUSY_RETRY_MS = 1_000
/** A process that dies at the head of the queue delays the others for this long. */
const TURN_TTL_MS = 5_000
/** How long a call waits for the extension or the release of its permits, before it looks at its deadline and its signal again. */
const STEP_MS = 1_000
/** How often a call extends its permits even after its deadline. */
const MAX_LATE_ATTEMPTS = 3

type Callback<T> = () => T | Promise<T>
type Permit = readonly [quota: Quota, lock: HeldLock]

interface Call<T> {
  readonly fn: Callback<T>
  readonly weight: number
  readonly isTry: boolean
  readonly signal: AbortSignal | undefined
  /** Returns the options of its next lock request, with the rest of its `waitMs`. */
  getOptions(): AcquireOptions
}

/**
 * Creates a rate limiter. It contacts the store only when it is used.
 *
 * @param name its locks are named `<name>:calls`, `<name>:weight`, `<name>:concurrency` and `<name>:queue`
 * @throws LockOptionError if an argument is invalid, or the store cannot hold `maxCalls`
 * @example const limiter = createRateLimiter(locksmith, 'model', { windowMs: 60_000, maxCalls: 500, maxWeight: 200_000 })
 */
export function createRateLimiter(locksmith: Locksmith, name: string, options: RateLimiterOptions): RateLimiter {
  if (readOption('locksmith', typeof locksmith, () => typeof locksmith?.semaphore !== 'function'))
    throw new LockOptionError('locksmith', typeof locksmith, 'must come from createLocksmith()')
  if (typeof name !== 'string') throw new LockOptionError('name', name, 'must be a string')
  const limiter = new Limiter(locksmith, name, checkLimiterOptions(locksmith, options))
  return Object.freeze({
    using: async <T>(first: unknown, second?: unknown) => (await limiter.run<T>(first, second, false)).value as T,
    tryUsing: <T>(first: unknown, second?: unknown) => limiter.run<T>(first, second, true),
  })
}

class Limiter {
  private readonly quotas: Quota[] = []
  private readonly slots: Semaphore | undefined
  /** With two quotas, one call at a time collects its permits. Otherwise, calls that have the first would be ahead of any priority. */
  private readonly queue: Mutex

  constructor(
    locksmith: Locksmith,
    private readonly name: string,
    private readonly options: RateLimiterOptions,
  ) {
    const { windowMs, maxCalls, maxWeight, concurrency } = options
    if (maxWeight !== undefined) this.quotas.push(new Quota(locksmith, `${name}:weight`, maxWeight, windowMs, true))
    if (maxCalls !== undefined) this.quotas.push(new Quota(locksmith, `${name}:calls`, maxCalls, windowMs, false))
    this.slots = concurrency === undefined ? undefined : locksmith.semaphore(`${name}:concurrency`, concurrency)
    this.queue = locksmith.mutex(`${name}:queue`, { ttlMs: TURN_TTL_MS })
  }

  async run<T>(first: unknown, second: unknown, isTry: boolean): Promise<RateLimitResult<T>> {
    const call = this.createCall<T>(first, second, isTry)
    const { slots } = this
    if (slots === undefined) return this.runInQuota(call)
    if (!isTry) return slots.using(call.getOptions(), () => this.runInQuota(call))
    const { value } = await slots.tryUsing(call.getOptions(), () => this.runInQuota(call))
    return value ?? this.refuse(call, Math.min(BUSY_RETRY_MS, this.options.windowMs))
  }

  private createCall<T>(first: unknown, second: unknown, isTry: boolean): Call<T> {
    if (typeof first === 'function' && second !== undefined) throw new LockOptionError('options', second, 'must come before the callback')
    const fn = (second ?? first) as Callback<T>
    if (typeof fn !== 'function') throw new LockOptionError('fn', fn, 'must be a function. Pass () => work() instead of work()')
    const { weight, waitMs, priority, signal } = checkCallOptions((second === undefined ? undefined : first) ?? {}, this.options.maxWeight)
    const calledAtMs = storeClock.now()
    const getWaitMs = () => waitMs && Math.max(1, waitMs - Math.floor(storeClock.now() - calledAtMs))
    return {
      fn,
      weight,
      isTry,
      signal,
      getOptions: () => ({ priority, signal, waitMs: isTry ? undefined : getWaitMs(), [LONG_WAIT]: true }),
    }
  }

  private async runInQuota<T>(call: Call<T>): Promise<RateLimitResult<T>> {
    const permits: Permit[] = []
    const releasePermits = () => waitAtMost(STEP_MS, systemClock, Promise.allSettled(permits.splice(0).map(([, lock]) => lock.release())))
    const quotas = this.quotas.filter((quota) => quota.getPermits(call.weight) > 0)
    const waits = !call.isTry && call.getOptions().waitMs !== 0
    const turn = waits && quotas.length > 1 ? await this.queue.acquire(call.getOptions()) : undefined
    try {
      for (let attempt = 0, restartCount = 0; ; attempt++) {
        for (const quota of quotas.slice(permits.length)) {
          const lock = await quota.take(call.weight, call.getOptions(), call.isTry, restartCount)
          if (lock === null) return await releasePermits().then(() => this.refuse(call))
          permits.push([quota, lock])
        }
        call.signal?.throwIfAborted()
        // Nothing may be awaited between this check and the callback.
        if (permits.every(([quota, lock]) => quota.covers(lock))) break
        if (attempt >= MAX_LATE_ATTEMPTS && (call.isTry || Number(call.getOptions().waitMs) <= 1)) throw this.createLateError()
        let hasFailed = false
        // All permits, because the extension of one would use up the margin of the other.
        const extending = Promise.all(permits.map(([quota, lock]) => quota.extend(lock, attempt))).catch(() => (hasFailed = true))
        await waitAtMost(STEP_MS, systemClock, extending)
        if (!hasFailed) continue
        // A permit has expired, or the store has failed. The next attempt starts over.
        await releasePermits()
        restartCount += 1
      }
    } catch (error) {
      await releasePermits()
      throw error
    } finally {
      // After the start of the callback, because a release can block. The turn decides only the order, so its loss does not matter.
      Promise.resolve(turn)
        .then((lock) => lock?.release())
        .catch(() => undefined)
    }
    return { ran: true, value: await call.fn() }
  }

  private createLateError(): LockUnavailableError {
    const reason = 'its quota could not be confirmed in time, because the store is slow or the event loop was blocked'
    return new LockUnavailableError(`Failed to start a call of rate limiter ${JSON.stringify(this.name)}: ${reason}`, { key: this.name })
  }

  private async refuse({ weight }: Call<unknown>, minMs = 1): Promise<RateLimitResult<never>> {
    const waitsMs = await Promise.all(this.quotas.map((quota) => quota.getWaitMs(weight).catch(() => this.options.windowMs)))
    return { ran: false, retryAfterMs: Math.ceil(Math.max(minMs, ...waitsMs)) }
  }
}
