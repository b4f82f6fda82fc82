/** Checks a history after the run. A stalled process is ahead of the others, so events are compared by their times, not by their order. */

import type { History } from '../history.js'
import { JOBS } from './jobs.js'
import { ORDER } from './order.js'
import { PROGRESS } from './progress.js'
import { SAFETY } from './safety.js'
import { TIME_LIMITS } from './time-limits.js'

export interface Violation {
  readonly invariant: string
  readonly atMs: number
  readonly message: string
}

/** Returns the first violation of each invariant. */
export function findViolations(history: History): Violation[] {
  return Object.entries({ ...SAFETY, ...JOBS, ...TIME_LIMITS, ...ORDER, ...PROGRESS }).flatMap(([invariant, check]) => {
    const [first] = check(history)
    return first === undefined ? [] : { invariant, atMs: first[0], message: first[1] }
  })
}
