/** Warns once about a duration that looks like seconds instead of milliseconds, or vice versa. The value is still accepted. */

import type { Warnings } from '../warnings.js'

function warnOfUnit(option: string, value: number, meaning: string, fix: string, warnings: Warnings): void {
  warnings.warnOnce('UNIT', `Option ${option}: ${value} means ${meaning}. If you meant ${value} ${fix}`, 'UNIT')
}

/** Any brief pause outlasts a lease below 100 ms. 120 is halocksmith 2's default in seconds; other values from 100 up are common in tests. */
export function warnIfShortLease(option: string, ttlMs: number, warnings: Warnings): void {
  if (ttlMs < 100 || ttlMs === 120) {
    warnOfUnit(option, ttlMs, `a lease of ${ttlMs} milliseconds`, `seconds, use ${option}: ${ttlMs * 1000}`, warnings)
  }
}

/**
 * Few locks are released within 10 ms, and 0 means not to wait. Applies only to the locksmith's default: a single claim may have a reason
 * for a short wait, and its timeout error states the unit.
 */
export function warnIfShortWait(option: string, waitMs: number, warnings: Warnings): void {
  if (waitMs > 0 && waitMs <= 10) {
    warnOfUnit(option, waitMs, `a wait of ${waitMs} milliseconds`, `seconds, use ${option}: ${waitMs * 1000}`, warnings)
  }
}

/** For the v2 API. A long lease is usually whole hours or days, so any other multiple of 1,000 seconds was probably meant as milliseconds. */
export function warnIfLongLease(option: string, seconds: number, warnings: Warnings): void {
  const unitSeconds = seconds > 86_400 ? 86_400 : 3_600
  if (seconds >= 5_000 && seconds % 1_000 === 0 && seconds % unitSeconds !== 0) {
    const hours = (seconds / 3_600).toFixed(1)
    warnOfUnit(option, seconds, `a lease of ${hours} hours`, `milliseconds, use ${option}: ${seconds / 1_000}`, warnings)
  }
}
