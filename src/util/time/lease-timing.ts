/**
 * Lease arithmetic: how long a holder may rely on its lease, and when to renew it. All times are monotonic milliseconds.
 *
 * A lease is measured from before its request was sent, so it never expires in the store before `validUntilMs`. A safety margin also
 * covers clock drift and timers that fire late. The 1% drift allowance is taken from the Redlock description (redis.io, "Distributed
 * Locks with Redis").
 */

export const DRIFT = 0.01
const BASE_MARGIN_MS = 10
const MAX_MARGIN_MS = 1_000
/**
 * The store does not see a handoff, so other processes report the age of the grant as its holder's `heldMs`. Operators release a lock by
 * that age. An older grant therefore goes back to the store, or a backlog of short jobs would look like one stuck holder.
 */
export const MAX_HANDOFF_AGE_MS = 5_000
/** Local handoffs add up to five seconds to a holder's age, so a shorter time would not show that the queue has stopped. */
export const MIN_STALLED_MS = 10_000

export function safetyMarginMs(leaseMs: number): number {
  return Math.min(MAX_MARGIN_MS, BASE_MARGIN_MS + leaseMs * DRIFT)
}

/** Returns the time by which the holder must have stopped working, because the lease may expire soon afterwards. */
export function deadlineMs(validUntilMs: number, leaseMs: number): number {
  return validUntilMs - safetyMarginMs(leaseMs)
}

/**
 * Returns how much time before its deadline a new holder needs: two thirds of the lease, and a little for the time until its code runs. The
 * second term applies below 100 ms, where the safety margin alone takes much of the other third.
 */
export function minStartingLeaseMs(leaseMs: number): number {
  return Math.min(0.7 * leaseMs, 0.8 * (leaseMs - safetyMarginMs(leaseMs)))
}

/**
 * Returns when to renew: after a third of the lease, which leaves room for two more attempts before the deadline. Jitter moves the time up
 * to a fifth earlier, so that locks do not renew in lockstep.
 */
export function renewalDueMs(deadline: number, leaseMs: number, random = Math.random()): number {
  return deadline - leaseMs * (2 / 3 + random / 15)
}

/** Returns the time at which a renewal counts as overdue, which means that the thread responsible for it is blocked. */
export function renewalOverdueMs(validUntilMs: number, leaseMs: number): number {
  return deadlineMs(validUntilMs, leaseMs) - leaseMs / 2
}

/** Returns the delay after a failed attempt: an eighth of the remaining time, from 25 ms to 1 s, for several retries but no flood. */
export function retryDelayMs(remainingMs: number, random = Math.random()): number {
  return Math.min(1_000, Math.max(25, remainingMs / 8)) * (0.75 + random / 2)
}
