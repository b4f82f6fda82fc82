/** Checks the options of `once` and `tryOnce`. */

import { checkInteger, checkObject, MAX_DURATION_MS, readOption } from '../checks.js'
import { LockOptionError } from '../errors.js'
import { type AcquireOptions, type ResolvedAcquireOptions, resolveAcquireOptions } from './acquire.js'

/** Options of `once` and `tryOnce`: those of an acquire, and how long a result counts. */
export interface OnceOptions extends AcquireOptions {
  /**
   * For how many ms after the end of the function other calls get its result instead of running theirs. Default 0: only calls made while it
   * ran get it. For a job that runs regularly, use `everyMs`.
   */
  keepMs?: number | undefined
  /**
   * For a job that several processes start regularly: the interval between its runs, in ms. It succeeds once in each interval, however long
   * it takes. A start may be up to a tenth of the interval early. Not with `keepMs`.
   */
  everyMs?: number | undefined
}

/** How early the next run may start, as a part of the interval: clocks differ, timers fire early, and a day in spring has 23 hours. */
const EARLY = 0.1

export interface ResolvedOnceOptions {
  /** For how long a result counts. @param agoMs how long ago `once` was called */
  getKeepMs(agoMs: number): number
  readonly acquireOptions: ResolvedAcquireOptions
}

export function resolveOnceOptions(options: OnceOptions | undefined, base: ResolvedAcquireOptions): ResolvedOnceOptions {
  if (options === undefined) return { getKeepMs: () => 0, acquireOptions: base }
  return readOption('options', options, () => {
    checkObject('options', options)
    const { keepMs, everyMs, ...rest } = options
    const acquire = resolveAcquireOptions(rest, base)
    const keptMs = checkInteger('keepMs', keepMs === undefined ? 0 : keepMs, 0, MAX_DURATION_MS)
    if (everyMs === undefined) return { getKeepMs: () => keptMs, acquireOptions: acquire }
    if (keepMs !== undefined)
      throw new LockOptionError('keepMs', keepMs, 'must not be given together with everyMs, which says how long a result counts')
    const countsMs = checkInteger('everyMs', everyMs, 1, MAX_DURATION_MS) * (1 - EARLY)
    return { getKeepMs: (agoMs: number) => Math.max(0, Math.ceil(countsMs - agoMs)), acquireOptions: acquire }
  })
}
