/** Validates the options of `once()` and `tryOnce()`. */

import { checkDuration, checkObject, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from './acquire.js'

/** Options of `once()` and `tryOnce()`: those of a lock request, plus how long the result is cached. */
export interface OnceOptions<T = unknown> extends AcquireOptions {
  /**
   * How long the result is cached after the callback finishes, in milliseconds. With `0`, only concurrent calls receive it. For a scheduled
   * job, use `everyMs`. A function receives the result and returns the duration, for example from a token's `expires_in`. If it throws or
   * returns an invalid duration, the result is not cached, and a warning is emitted.
   * @default 0
   */
  keepMs?: number | ((result: T) => number) | undefined
  /**
   * The interval of a job that multiple processes schedule, in milliseconds. The job succeeds once per interval, however long it runs. A
   * run may start up to a tenth of the interval early. Cannot be combined with `keepMs`.
   */
  everyMs?: number | undefined
}

/** For the command line, which repeats a call: an option that gives the time since its first call, which marks the tick. */
export const TICK_AGE_MS = Symbol('tickAgeMs')

/** The fraction of the interval by which a run may start early: clocks differ, timers fire early, and daylight saving shortens a day. */
const EARLY_START_TOLERANCE = 0.1

/** A store may add the uncertainty of its clock to the time for which it caches a result. */
const STORE_CLOCK_TOLERANCE_MS = 2_000

/** When `once()` was called, and when its callback ran. */
interface RunTimes {
  readonly calledAtMs: number
  readonly startedAtMs: number
  readonly finishedAtMs: number
}

export interface ResolvedOnceOptions {
  /** Returns how long to cache the result. May call the user's function. */
  getKeepMs(times: RunTimes, result: unknown): unknown
  /** The interval of a scheduled job, whose successful run is never repeated, even if its result cannot be shared. */
  readonly everyMs?: number
  /** See {@link TICK_AGE_MS}. */
  readonly tickAgeMs?: number
  readonly acquireOptions: ResolvedAcquireOptions
}

export function resolveOnceOptions(options: OnceOptions<never> | undefined, base: ResolvedAcquireOptions): ResolvedOnceOptions {
  if (options === undefined) return { getKeepMs: () => 0, acquireOptions: base }
  return readOption('options', options, () => {
    checkObject('options', options)
    const { keepMs, everyMs, ...rest } = options
    const acquireOptions = resolveAcquireOptions(rest, base)
    if (keepMs !== undefined && everyMs !== undefined)
      throw new LockOptionError('keepMs', keepMs, 'cannot be combined with everyMs, which also sets how long the result is cached')
    if (typeof keepMs === 'function') return { getKeepMs: (_: RunTimes, result: unknown) => keepMs(result as never), acquireOptions }
    const fixedKeepMs = checkDuration('keepMs', keepMs === undefined ? 0 : keepMs, 0, Math.floor)
    if (everyMs === undefined) return { getKeepMs: () => fixedKeepMs, acquireOptions }
    const intervalMs = checkDuration('everyMs', everyMs, 1, Math.ceil)
    const tickAgeMs = (options as { [TICK_AGE_MS]?: number })[TICK_AGE_MS] ?? 0
    return { getKeepMs: (times: RunTimes) => getIntervalKeepMs(intervalMs, times), everyMs: intervalMs, tickAgeMs, acquireOptions }
  })
}

/**
 * Returns the time until the next run of a scheduled job may start. The call marks a tick of the schedule. A call that has waited past
 * later ticks, for example during an outage, runs for the latest of them, so that the other delayed calls receive its result.
 */
export function getIntervalKeepMs(everyMs: number, { calledAtMs, startedAtMs, finishedAtMs }: RunTimes): number {
  const missedTicks = Math.floor((startedAtMs - calledAtMs) / everyMs + EARLY_START_TOLERANCE)
  return Math.max(0, Math.ceil((missedTicks + 1 - EARLY_START_TOLERANCE) * everyMs - (finishedAtMs - calledAtMs)))
}

/** Whether a job may run again if its last run started `ageMs` ago. */
export function isDue(ageMs: number, everyMs: number): boolean {
  return ageMs >= (1 - EARLY_START_TOLERANCE) * everyMs
}

/** Whether a result that is cached for another `ttlMs` had a longer interval. {@link getIntervalKeepMs} never exceeds `everyMs`. */
export function outlastsInterval(ttlMs: number, everyMs: number): boolean {
  return ttlMs > everyMs + STORE_CLOCK_TOLERANCE_MS
}
