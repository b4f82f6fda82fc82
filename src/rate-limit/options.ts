/** The options of a rate limiter and of its calls. */

import { LockOptionError } from '../api.js'
import {
  checkCallOptionsObject,
  checkDuration,
  checkInteger,
  checkObject,
  checkPriority,
  checkSignal,
  checkWaitMs,
  MAX_PERMITS,
  readOption,
  rejectUnknownOptions,
} from '../checks.js'
import type { LimiterServices } from '../limiter-contract.js'

/** Options of `createRateLimiter()`. At least one of `maxCalls` and `maxWeight` is required. */
export interface RateLimiterOptions {
  /** The length of the sliding window, in milliseconds. At least 100, or with `maxCalls: 1`, at least 20 and not exactly 60. */
  windowMs: number
  /** How many callbacks may start within any window, across all processes. */
  maxCalls?: number | undefined
  /** The total `weight` of the callbacks that may start within any window, across all processes. */
  maxWeight?: number | undefined
  /** How many callbacks may run at a time, across all processes. @default Infinity */
  concurrency?: number | undefined
}

/** Options of one call of a rate limiter. `T` is the result of its callback. */
export interface RateLimitCallOptions<T = unknown> {
  /** How much of `maxWeight` the call uses, such as its tokens. A fraction is rounded up. @default 1 */
  weight?: number | undefined
  /**
   * Returns the weight that the call really had, which replaces the estimate in `weight`. An excess is charged even above `maxWeight`.
   * `undefined`, or a callback that throws, keeps the estimate.
   */
  actualWeight?: ((result: T) => number | undefined) | undefined
  /** Calls with a higher priority start first. An integer from -1,000,000 to 1,000,000. @default 0 */
  priority?: number | undefined
  /** How long to wait before rejecting with `LOCK_TIMEOUT`, in milliseconds. Defaults to the `waitMs` of the locksmith. */
  waitMs?: number | undefined
  /** Cancels the wait: the call rejects with the signal's reason. Has no effect once the callback has started. */
  signal?: AbortSignal | undefined
}

/** A smaller `windowMs` is rejected, because it was probably meant as seconds. */
const MIN_WINDOW_MS = 100
/** The smallest gap between calls, which a store cannot keep in less than two round trips. */
const MIN_GAP_MS = 20
/** This `windowMs` usually means a minute, so it is rejected even with `maxCalls: 1`, where the window is the gap between calls. */
const MINUTE_IN_SECONDS = 60
/** The share of a store's capacity that permits may fill. Waiters need the rest. */
const PERMIT_SHARE = 0.9

const LIMITER_KEYS = new Set(['windowMs', 'maxCalls', 'maxWeight', 'concurrency'])
const CALL_KEYS = new Set(['weight', 'actualWeight', 'priority', 'waitMs', 'signal'])
/** The options of Bottleneck. */
const REPLACEMENTS = {
  maxConcurrent: 'concurrency',
  minTime: `windowMs with maxCalls: 1, or for less than ${MIN_GAP_MS} ms, windowMs: 1000 with the calls per second as maxCalls`,
  reservoir: 'maxCalls or maxWeight',
  reservoirRefreshAmount: 'maxCalls or maxWeight',
  reservoirRefreshInterval: 'windowMs',
}

export function checkLimiterOptions(options: RateLimiterOptions): RateLimiterOptions {
  return readOption('options', options, () => {
    checkObject('options', options as unknown)
    rejectUnknownOptions(options, LIMITER_KEYS, 'createRateLimiter()', REPLACEMENTS)
    const windowMs = checkWindowMs(options.windowMs, options.maxCalls === 1)
    const [maxCalls, maxWeight, concurrency] = (['maxCalls', 'maxWeight', 'concurrency'] as const).map((name) => {
      const isUnlimited = options[name] === undefined || options[name] === Number.POSITIVE_INFINITY
      return isUnlimited ? undefined : checkInteger(name, options[name], 1, MAX_PERMITS)
    })
    if (maxCalls === undefined && maxWeight === undefined) {
      throw new LockOptionError('maxCalls', options.maxCalls, 'or maxWeight is required')
    }
    return { windowMs, maxCalls, maxWeight, concurrency }
  })
}

function checkWindowMs(value: unknown, isGap: boolean): number {
  if (value === MINUTE_IN_SECONDS) {
    const alternative = isGap ? ', or 61 for a gap of about 60 ms' : ''
    throw new LockOptionError('windowMs', value, `is in milliseconds. Use 60_000 for a minute${alternative}`)
  }
  if (isGap) return checkDuration('windowMs', value, MIN_GAP_MS, Math.ceil)
  return checkDuration('windowMs', value, MIN_WINDOW_MS, Math.ceil, `, or from ${MIN_GAP_MS} with maxCalls: 1`)
}

/** Without pools, a process that makes only one call cannot merge permits, so the store must have room for one holder per call. */
export function checkCapacity({ maxCalls = 0 }: RateLimiterOptions, { maxClaims, pool }: LimiterServices): void {
  const capacity = Math.floor(PERMIT_SHARE * maxClaims)
  if (pool !== undefined || maxCalls <= capacity) return

  const reason = `must be at most ${capacity} on this store, which may have to keep each call. Divide both maxCalls and windowMs`
  throw new LockOptionError('maxCalls', maxCalls, reason)
}

export function checkCallOptions<T>(
  options: RateLimitCallOptions<T>,
  maxWeight = MAX_PERMITS,
): RateLimitCallOptions<T> & { weight: number } {
  return readOption('options', options, () => {
    checkCallOptionsObject(options as unknown)
    rejectUnknownOptions(options, CALL_KEYS, 'a call of a rate limiter')

    const { weight = 1, actualWeight, waitMs, priority, signal } = options
    if (typeof weight !== 'number' || !(weight >= 0)) throw new LockOptionError('weight', weight, 'must be a number of at least 0')
    if (weight > maxWeight) {
      throw new LockOptionError('weight', weight, `must not exceed maxWeight (${maxWeight}), or the call could never start`)
    }
    if (actualWeight !== undefined && typeof actualWeight !== 'function') {
      throw new LockOptionError('actualWeight', actualWeight, 'must be a function that takes the result, such as (result) => result.tokens')
    }
    return {
      weight: Math.ceil(weight),
      actualWeight,
      waitMs: waitMs === undefined ? undefined : checkWaitMs(waitMs),
      priority: priority === undefined ? undefined : checkPriority(priority),
      signal: signal === undefined ? undefined : checkSignal(signal),
    }
  })
}

/** Returns whole milliseconds, or 0 for a time that has passed. */
export function checkPauseMs(value: unknown): number {
  // A string usually comes from a header, so the usual advice to call Number() would give the wrong unit.
  if (typeof value === 'string') {
    const advice = 'Multiply the seconds of a Retry-After header by 1000. Convert a date or a reset time to the milliseconds from now'
    throw new LockOptionError('ms', value, `must be a number of milliseconds, not a string. ${advice}`)
  }
  return value === Number.NEGATIVE_INFINITY ? 0 : checkDuration('ms', value, 0, Math.ceil)
}
