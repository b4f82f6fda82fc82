/** Checks a history after the run. A stalled process is ahead of the others, so events are compared by their times, not by their order. */

import type { History } from '../history.js'
import { GRACE } from './grace.js'
import { JOBS } from './jobs.js'
import { LIMITER_PROGRESS } from './limiter-progress.js'
import { LIMITER_SAFETY } from './limiter-safety.js'
import { LIMITER_SIZE } from './limiter-size.js'
import { ORDER } from './order.js'
import { OVERLOAD } from './overload.js'
import { OWNERS } from './owners.js'
import { PROGRESS } from './progress.js'
import { SAFETY } from './safety.js'
import { type Counts, Tally } from './tally.js'
import { TIME_LIMITS } from './time-limits.js'

export const INVARIANTS = {
  ...SAFETY,
  ...OWNERS,
  ...LIMITER_SAFETY,
  ...JOBS,
  ...TIME_LIMITS,
  ...ORDER,
  ...PROGRESS,
  ...GRACE,
  ...LIMITER_PROGRESS,
  ...LIMITER_SIZE,
  ...OVERLOAD,
}

export interface Violation {
  readonly invariant: string
  readonly atMs: number
  readonly message: string
}

export function describeViolation({ invariant, message }: Violation): string {
  return `VIOLATION of "${invariant}": ${message}`
}

/** Returns the first violation of each invariant, and adds the cases up to it to `counts`. */
export function findViolations(history: History, counts: Counts): Violation[] {
  return Object.entries(INVARIANTS).flatMap(([invariant, check]) => {
    // The many holders of a burst would decide the shares of the other invariants.
    const isCounted = history.scenario.overload === undefined || invariant in OVERLOAD
    const [first] = check(history, new Tally(isCounted ? counts : {}, invariant))
    return first === undefined ? [] : { invariant, atMs: first[0], message: first[1] }
  })
}
