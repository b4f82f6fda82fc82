/** Lets a feature fail its lock requests while they wait. The core runs the check, and only the feature interprets the holders. */

export interface WaitCheck<Holders = unknown> {
  /** Reads the holders if the wait is unusually long. @param nextEndMs when the first of their leases ends */
  read(nextEndMs: number, permits: number): Promise<Holders> | undefined
  /** @param holders from the check of any request for the same lock */
  getError(holders: Holders, permits: number): Error | undefined
}
