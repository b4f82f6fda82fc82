/** Times out pending acquire calls (claims) when their `waitMs` has elapsed. */

import type { GraceGate } from '../lease/grace-gate.js'
import type { LockStore } from '../store/store.js'
import type { Clock } from '../util/time/clock.js'
import { setReplyTimer } from '../util/time/reply-timer.js'
import { createStoreError } from './acquire-errors.js'
import type { PendingClaim } from './wait-queue.js'

/** The minimum wait for the first reply about a lock. A shorter `waitMs` could elapse in transit, and report the store as unreachable. */
const FIRST_REPLY_GRACE_MS = 250
/** During that time, claims with a shorter `waitMs` are checked at this interval. */
const RECHECK_MS = 25
/** The time beyond `waitMs` for a first reply that the store has had to fetch in parts. Those round trips are not a wait for the lock. */
const PARTIAL_REPLY_GRACE_MS = 2_000
/** The time for the round trips that check the server before a grant is used. Each of them gets as long as a first reply. */
const SERVER_CHECK_MS = 1_000
/** A store counts as responding for this long after a reply. */
const RESPONDING_MS = 1_000

type StoreHealth = Pick<LockStore, 'lastReplyAtMs' | 'lastPartialReplyAtMs' | 'lastError'>

/** Returns when to check again whether the first reply has arrived, for a claim whose `waitMs` has passed. */
function getRecheckDelayMs({ startedAtMs, waitOptions }: PendingClaim, nowMs: number): number {
  const remainingGraceMs = startedAtMs + FIRST_REPLY_GRACE_MS - nowMs
  if (remainingGraceMs <= 0) return RECHECK_MS
  return Math.min(remainingGraceMs, Math.max(waitOptions.waitMs, RECHECK_MS))
}

export class WaitTimeouts {
  constructor(
    private readonly store: StoreHealth,
    private readonly clock: Clock,
    private readonly graceGate: GraceGate,
    /** `error` is set if the wait timed out because the store was unreachable, and not because the lock was busy. */
    private readonly onTimeout: (pending: PendingClaim, error: Error | undefined) => void,
  ) {}

  arm(pending: PendingClaim, delayMs: number): void {
    const onTimeout = () => {
      const nowMs = this.clock.now()
      const { hasAnswered, lastError } = pending.queue ?? {}
      // The store's own error says nothing about this request: it also has one while it connects.
      const isStatusKnown = hasAnswered === true || lastError !== undefined
      const graceMs = isStatusKnown ? 0 : pending.startedAtMs + this.getFirstReplyLimitMs(pending) - nowMs
      if (graceMs > 0) this.arm(pending, Math.min(graceMs, getRecheckDelayMs(pending, nowMs)))
      else this.onTimeout(pending, this.getUnavailableError(pending))
    }
    pending.timeoutTimer = setReplyTimer(this.clock, delayMs, onTimeout, 0)
  }

  /** Returns how long a claim may wait for the first reply about its lock, even if `waitMs` is shorter. */
  private getFirstReplyLimitMs({ claim, startedAtMs, waitOptions }: PendingClaim): number {
    const { lastPartialReplyAtMs = Number.NEGATIVE_INFINITY } = this.store
    const limitMs = lastPartialReplyAtMs > startedAtMs ? waitOptions.waitMs + PARTIAL_REPLY_GRACE_MS : FIRST_REPLY_GRACE_MS
    return Math.max(limitMs, this.getCheckDeadlineMs(claim.name) - startedAtMs)
  }

  /** A free lock should not time out because its grant waits for a check of the server. A check without a reply is an outage, however. */
  private getCheckDeadlineMs(name: string): number {
    const fromMs = this.graceGate.getWithheldFromMs(name)
    if (fromMs === undefined) return Number.NEGATIVE_INFINITY

    const silentSinceMs = Math.max(fromMs, this.store.lastReplyAtMs ?? fromMs)
    return Math.min(silentSinceMs + FIRST_REPLY_GRACE_MS, fromMs + SERVER_CHECK_MS)
  }

  /** Returns undefined if no request has failed, and the store has reported the lock as busy or is responding to other requests. */
  private getUnavailableError({ claim, queue, startedAtMs }: PendingClaim): Error | undefined {
    const { hasAnswered, lastError } = queue ?? {}
    const graceFailure = this.graceGate.explain(claim, claim.role, hasAnswered)
    if (graceFailure !== undefined) return createStoreError(claim.name, this.store.lastError ?? graceFailure)

    // The reply that brought a withheld grant does not make the lock busy.
    const isWithheld = this.graceGate.getWithheldFromMs(claim.name) !== undefined
    const isServingOthers = !isWithheld && isResponding(this.store, this.clock.now(), startedAtMs)
    const isUsable = lastError === undefined && (hasAnswered === true || isServingOthers)
    return isUsable ? undefined : createStoreError(claim.name, this.store.lastError ?? lastError)
  }
}

/** Whether the store has replied recently, and later than `sinceMs`. */
export function isResponding({ lastReplyAtMs, lastError }: StoreHealth, nowMs: number, sinceMs = Number.NEGATIVE_INFINITY): boolean {
  return lastError === undefined && lastReplyAtMs !== undefined && lastReplyAtMs > Math.max(sinceMs, nowMs - RESPONDING_MS)
}
