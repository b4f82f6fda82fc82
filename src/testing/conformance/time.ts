/** Real time in the conformance suites, and what they tolerate in a server's clock. */

import { setTimeout } from '../../util/time/native-timers.js'

/** The fraction by which the server's clock may run fast. Holders keep a safety margin for this drift. */
export const MAX_CLOCK_DRIFT = 0.01
/** Allows for a store that rounds or estimates the server's time. */
export const CLOCK_ERROR_MS = 20

/** Waits on the timers that the stores use. */
export function delay(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
