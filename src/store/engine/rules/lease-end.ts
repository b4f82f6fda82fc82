/**
 * Decides when the first waiter must be told to poll. It expects the lease end from its last reply, and polls rarely if it was far back then.
 * Without this, a lock would stay unused after a crash or a `minHoldMs`.
 */

import type { SharedState } from './lock-state.js'

/** The first waiter of a lock, and when the earliest lease ahead of it ends. */
export interface LeaseEnd {
  readonly id: string
  readonly atMs: number
}

/** Undefined without a waiter. Omits the holders that last as long as their process, because its exit wakes the waiter. */
export function getLeaseEnd({ holders, queue }: Pick<SharedState, 'holders' | 'queue'>): LeaseEnd | undefined {
  const id = queue[0]?.claim.id
  if (id === undefined) return undefined
  let atMs = Number.POSITIVE_INFINITY
  for (const { claim, isRetained, expiresAtMs } of holders) {
    const endsByExpiry = isRetained || claim.keepForMs === undefined
    if (endsByExpiry) atMs = Math.min(atMs, expiresAtMs)
  }
  return { id, atMs }
}

/**
 * Returns the lease end after an operation if its waiter may expect a later one.
 *
 * @param nextPollMs the latest time of the waiter's next poll. It learns of a later end by itself
 */
export function getUnexpectedLeaseEnd(before: LeaseEnd | undefined, after: LeaseEnd | undefined, nextPollMs: number): LeaseEnd | undefined {
  if (before === undefined || after === undefined) return undefined
  const mayExpectLaterEnd = after.id !== before.id || after.atMs < before.atMs
  return mayExpectLaterEnd && after.atMs < nextPollMs ? after : undefined
}
