/** The options of a rate limiter and of its calls. */

import { checkDuration, checkInteger, checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { LockOptionError, type Locksmith } from '../index.js'

/** Options of `createRateLimiter()`. At least one of `maxCalls` and `maxWeight` is required. */
export interface RateLimiterOptions {
  /** The length of the sliding window, in milliseconds. At least 100. */
  windowMs: number
  /** How many callbacks may start within any window, across all processes. At most 9,000, except on Redis. */
  maxCalls?: number | undefined
  /** The total `weight` of the callbacks that may start within any window, across all processes. */
  maxWeight?: number | undefined
  /** How many callbacks may run at a time, across all processes. @default Infinity */
  concurrency?: number | undefined
}

/** Options of one call of a rate limiter. */
export interface RateLimitCallOptions {
  /** How much of `maxWeight` the call uses, such as its tokens. A fraction is rounded up. @default 1 */
  weight?: number | undefined
  /** Calls with a higher priority start first. An integer from -1,000,000 to 1,000,000. @default 0 */
  priority?: number | undefined
  /** How long to wait before rejecting with `LOCK_TIMEOUT`, in milliseconds. Defaults to the `waitMs` of the locksmith. */
  waitMs?: number | undefined
  /** Cancels the wait: the call rejects with the signal's reason. Has no effect once the callback has started. */
  signal?: AbortSignal | undefined
}

/** A smaller value is probably in seconds. */
const MIN_WINDOW_MS = 100
const MAX_LIMIT = 2 ** 31 - 1
/** These stores hold 10,000 entries for a lock, including its waiters. */
const DATABASES: readonly unknown[] = ['SQLite', 'PostgreSQL', 'MySQL', 'MongoDB']
const MAX_DATABASE_CALLS = 9_000

const LIMITER_KEYS = new Set(['windowMs', 'maxCalls', 'maxWeight', 'concurrency'])
const CALL_KEYS = new Set(['weight', 'priority', 'waitMs', 'signal'])
/** The options of Bottleneck. */
const REPLACEMENTS = {
  maxConcurrent: 'concurrency',
  minTime: 'windowMs with maxCalls: 1',
  reservoir: 'maxCalls or maxWeight',
  reservoirRefreshAmount: 'maxCalls or maxWeight',
  reservoirRefreshInterval: 'windowMs',
}

export function checkLimiterOptions(locksmith: Locksmith, options: RateLimiterOptions): RateLimiterOptions {
  return readOption('options', options, () => {
    checkObject('options', options as unknown)
    rejectUnknownOptions(options, LIMITER_KEYS, 'createRateLimiter()', REPLACEMENTS)
    const windowMs = checkDuration('windowMs', options.windowMs, MIN_WINDOW_MS, Math.ceil)
    const [maxCalls, maxWeight, concurrency] = (['maxCalls', 'maxWeight', 'concurrency'] as const).map((name) =>
      options[name] === undefined || options[name] === Number.POSITIVE_INFINITY
        ? undefined
        : checkInteger(name, options[name], 1, MAX_LIMIT),
    )
    if (maxCalls === undefined && maxWeight === undefined)
      throw new LockOptionError('maxCalls', options.maxCalls, 'or maxWeight is required')
    const store = (locksmith as { toJSON?(): { store?: string } }).toJSON?.().store
    if (maxCalls !== undefined && maxCalls > MAX_DATABASE_CALLS && DATABASES.includes(store)) {
      const remedy = 'Use Redis, or divide both maxCalls and windowMs'
      throw new LockOptionError(
        'maxCalls',
        maxCalls,
        `must be at most ${MAX_DATABASE_CALLS} on ${store}, which stores each call. ${remedy}`,
      )
    }
    return { windowMs, maxCalls, maxWeight, concurrency }
  })
}

/** The locksmith checks `priority` and `signal`, before it sends a request. */
export function checkCallOptions(options: RateLimitCallOptions, maxWeight = MAX_LIMIT): RateLimitCallOptions & { weight: number } {
  return readOption('options', options, () => {
    checkObject('options', options as unknown)
    rejectUnknownOptions(options, CALL_KEYS, 'a call of a rate limiter')
    const { weight = 1, waitMs, priority, signal } = options
    if (typeof weight !== 'number' || !(weight >= 0)) throw new LockOptionError('weight', weight, 'must be a number of at least 0')
    if (weight > maxWeight)
      throw new LockOptionError('weight', weight, `must not exceed maxWeight (${maxWeight}), or the call could never start`)
    const isUnlimited = waitMs === undefined || waitMs === Number.POSITIVE_INFINITY
    return {
      weight: Math.ceil(weight),
      waitMs: isUnlimited ? waitMs : checkDuration('waitMs', waitMs, 0, Math.ceil, ', or Infinity'),
      priority,
      signal,
    }
  })
}
