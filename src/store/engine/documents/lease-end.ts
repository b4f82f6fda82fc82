/**
 * Tells the first waiter when to poll. It expects the lease end from its last reply, and polls rarely if it was far back then. Without this,
 * a lock would stay unused after a crash or a `minHoldMs`.
 */

import type { HolderEntry } from '../rules/lock-state.js'
import type { PreviousEntries } from './blockers.js'
import type { SessionNotification } from './notification-codec.js'

/** @param maxPollMs the longest poll interval. A waiter learns of a later end by itself */
export function getLeaseEndNotification(
  before: PreviousEntries,
  after: PreviousEntries,
  nowMs: number,
  maxPollMs: number,
): SessionNotification | undefined {
  const [id, previousId] = [after.queue[0]?.claim.id, before.queue[0]?.claim.id]
  if (id === undefined || previousId === undefined) return undefined
  const endMs = getFirstEndMs(after.holders)
  const isNews = id !== previousId || endMs < getFirstEndMs(before.holders)
  return isNews && endMs - nowMs < maxPollMs ? { type: 'lease end', id, inMs: Math.ceil(endMs - nowMs) } : undefined
}

/** Omits the holders that last as long as their process, because its exit wakes the waiter. */
function getFirstEndMs(holders: readonly HolderEntry[]): number {
  let endMs = Number.POSITIVE_INFINITY
  for (const { claim, isRetained, expiresAtMs } of holders)
    if (isRetained || claim.keepForMs === undefined) endMs = Math.min(endMs, expiresAtMs)
  return endMs
}
