/** Times out pending acquire calls (claims) when their `waitMs` has elapsed. */

import type { LockStore } from '../store/store.js'
import { type Clock, STALL_THRESHOLD_MS } from '../util/time/clock.js'
import { createStoreError } from './acquire-errors.js'
import type { PendingClaim } from './wait-queue.js'

/** The minimum wait for the store's first reply. A shorter `waitMs` could elapse while connecting, and report the store as unreachable. */
const FIRST_REPLY_GRACE_MS = 250
/** During that time, claims with a shorter `waitMs` are checked at this interval. */
const RECHECK_MS = 25

export class WaitTimeouts {
  private firstReplyDeadlineMs: number | undefined

  constructor(
    private readonly store: Pick<LockStore, 'hasAnswered' | 'lastError'>,
    private readonly clock: Clock,
    /** `error` is set if the wait timed out because the store was unreachable, and not because the lock was busy. */
    private readonly onTimeout: (pending: PendingClaim, error: Error | undefined) => void,
  ) {}

  arm(pending: PendingClaim, delayMs: number, isLast = false): void {
    const dueMs = this.clock.now() + delayMs
    this.firstReplyDeadlineMs ??= this.clock.now() + FIRST_REPLY_GRACE_MS
    pending.timeoutTimer = this.clock.after(delayMs, () => {
      const nowMs = this.clock.now()
      const { hasAnswered, lastError } = pending.queue ?? {}
      const graceMs = this.store.hasAnswered || lastError !== undefined ? 0 : (this.firstReplyDeadlineMs as number) - nowMs
      if (graceMs > 0) this.arm(pending, Math.min(graceMs, Math.max(pending.waitOptions.waitMs, RECHECK_MS)))
      // The event loop was blocked, so the first reply may have arrived without being read yet. Wait one more tick.
      else if (!isLast && hasAnswered !== true && nowMs > dueMs + STALL_THRESHOLD_MS) this.arm(pending, 0, true)
      else this.onTimeout(pending, this.getUnavailableError(pending))
    })
  }

  /** Returns undefined if the store reported the lock as busy and no request has failed since. */
  private getUnavailableError({ claim, queue }: PendingClaim): Error | undefined {
    const { hasAnswered, lastError } = queue ?? {}
    return hasAnswered === true && lastError === undefined ? undefined : createStoreError(claim.name, this.store.lastError ?? lastError)
  }
}
