/**
 * Warns, once in a process, of numbers that look like seconds in place of milliseconds, or the other way round. They are accepted, because
 * there may be a reason for them.
 */

import { warn } from '../warnings.js'

let warned = false

function warnOnce(option: string, given: number, meaning: string, instead: string): void {
  if (warned) return
  warned = true
  warn('UNIT', `${option}: ${given} is ${meaning}; if ${given} ${instead}`)
}

/**
 * With a lease below 100 ms, any short pause of the process or the network loses the lock. 120 is the default of halocksmith 2, in seconds;
 * other values from 100 ms on are usual in tests.
 */
export function warnIfShortLease(option: string, ttlMs: number): void {
  if (ttlMs < 100 || ttlMs === 120) {
    warnOnce(option, ttlMs, `a lease of ${ttlMs} milliseconds`, `seconds are meant, write ${option}: ${ttlMs * 1000}`)
  }
}

/**
 * For the locksmith's own option, which applies to all claims. Hardly any lock is released within 10 ms, and 0 means not to wait. A single
 * claim may have a reason for it, and the error at the end of its wait names the unit.
 */
export function warnIfShortWait(option: string, waitMs: number): void {
  if (waitMs > 0 && waitMs <= 10) {
    warnOnce(option, waitMs, `a wait of ${waitMs} milliseconds`, `seconds are meant, write ${option}: ${waitMs * 1000}`)
  }
}

/**
 * For the v2 API, in seconds. A long lease is usually a whole number of hours or days. A multiple of 1,000 that is neither is probably
 * milliseconds.
 */
export function warnIfLongLease(option: string, seconds: number): void {
  const usual = seconds > 86_400 ? 86_400 : 3_600
  if (seconds >= 5_000 && seconds % 1_000 === 0 && seconds % usual !== 0) {
    const hours = (seconds / 3_600).toFixed(1)
    warnOnce(option, seconds, `a lease of ${hours} hours`, `milliseconds are meant, write ${option}: ${seconds / 1_000}`)
  }
}
