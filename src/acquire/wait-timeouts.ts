/** Ends the wait of claims when their `waitMs` is over. */

import type { LockStore } from '../store/store.js'
import { type Clock, STALL_THRESHOLD_MS } from '../util/time/clock.js'
import { createUnavailableError } from './acquire-errors.js'
import type { PendingClaim } from './wait-queue.js'

/**
 * How long claims wait for the server's very first answer, at least. With a shorter `waitMs`, the first connection could not be made in
 * time, and the error would say that a good server can't be reached.
 */
const FIRST_ANSWER_MS = 250
/** Until then, claims with a shorter `waitMs` are checked this often. */
const LOOK_MS = 25

export class WaitTimeouts {
  private firstAnswerByMs: number | undefined

  constructor(
    private readonly store: Pick<LockStore, 'hasResponded' | 'lastError'>,
    private readonly clock: Clock,
    /** Called when the wait is over. `refusal`: the lock was not busy, but the server could not be asked. */
    private readonly over: (pending: PendingClaim, refusal: Error | undefined) => void,
  ) {}

  arm(pending: PendingClaim, delayMs: number, isLast = false): void {
    const dueMs = this.clock.now() + delayMs
    this.firstAnswerByMs ??= this.clock.now() + FIRST_ANSWER_MS
    pending.timeoutTimer = this.clock.after(delayMs, () => {
      const nowMs = this.clock.now()
      const { hasResponded: answered, lastError: problem } = pending.queue ?? {}
      const moreMs = this.store.hasResponded || problem !== undefined ? 0 : (this.firstAnswerByMs as number) - nowMs
      if (moreMs > 0) this.arm(pending, Math.min(moreMs, Math.max(pending.waitOptions.waitMs, LOOK_MS)))
      // The event loop was blocked, so the first answer may have arrived and not been read yet. Wait for one more turn.
      else if (!isLast && answered !== true && nowMs > dueMs + STALL_THRESHOLD_MS) this.arm(pending, 0, true)
      else this.over(pending, this.refusalOf(pending))
    })
  }

  /** The error if the server could not be asked. Undefined: it said that the lock is busy, and no request has failed since. */
  private refusalOf({ claim, queue }: PendingClaim): Error | undefined {
    const { hasResponded: answered, lastError: problem } = queue ?? {}
    return answered === true && problem === undefined ? undefined : createUnavailableError(claim.name, this.store.lastError ?? problem)
  }
}
