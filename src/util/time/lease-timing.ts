/**
 * How long a holder may rely on its lease. All times are monotonic milliseconds.
 *
 * A lease counts from before its request was sent, so it never ends on the server before `validUntilMs`. A safety margin covers two more
 * things: clocks that run at different speeds, and timers that fire late. The drift of 1 % is that of the Redlock description (redis.io,
 * "Distributed Locks with Redis").
 */

const DRIFT = 0.01
const FIXED_MS = 10
const LARGEST_MS = 1_000

/** The safety margin of a lease of this length. */
export function safetyMarginMs(leaseMs: number): number {
  return Math.min(LARGEST_MS, FIXED_MS + leaseMs * DRIFT)
}

/** When a holder must have stopped, because the lease may end soon after. */
export function deadlineMs(validUntilMs: number, leaseMs: number): number {
  return validUntilMs - safetyMarginMs(leaseMs)
}

/**
 * When to renew a lease: after a third of it, so that two more attempts fit before the deadline. It is up to a fifth earlier, at random, so
 * that locks do not stay in step.
 */
export function renewalDueMs(deadline: number, leaseMs: number, random = Math.random()): number {
  return deadline - leaseMs * (2 / 3 + random / 15)
}

/** From then on a renewal is late, because the thread that should have made it is busy. */
export function renewalOverdueMs(validUntilMs: number, leaseMs: number): number {
  return deadlineMs(validUntilMs, leaseMs) - leaseMs / 2
}

/**
 * How long to wait after a failed attempt: an eighth of the time that is left, from 25 ms to 1 s, so that there are several attempts and no
 * flood.
 */
export function retryDelayMs(remainingMs: number, random = Math.random()): number {
  return Math.min(1_000, Math.max(25, remainingMs / 8)) * (0.75 + random / 2)
}
