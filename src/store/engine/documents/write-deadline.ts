/** Decides how late an update may be written. "Write deadlines" in `docs/internals/databases.md` explains why that is safe. */

import type { HolderEntry } from '../rules/lock-state.js'
import type { DocumentUpdate } from './backend.js'

/**
 * A write must precede the end of each lease that it grants or changes, and that of the last lease. The other leases do not count, because
 * those of a semaphore can expire more often than once per round trip.
 *
 * @param before the holders that had not expired at the time of the update
 */
export function getWriteDeadlines(
  before: readonly HolderEntry[],
  after: readonly HolderEntry[],
): Pick<DocumentUpdate<unknown>, 'writeDeadlineMs' | 'firstLeaseEndMs'> {
  const firstLeaseEndMs = before.reduce((firstMs, { expiresAtMs }) => Math.min(firstMs, expiresAtMs), Number.POSITIVE_INFINITY)
  let deadlineMs = before.reduce((lastMs, { expiresAtMs }) => Math.max(lastMs, expiresAtMs), firstLeaseEndMs)
  if (deadlineMs > firstLeaseEndMs) {
    const previousById = new Map(before.filter(isLease).map((holder) => [holder.claim.id, holder]))
    for (const holder of after.filter(isLease)) {
      const previous = previousById.get(holder.claim.id)
      // Entries are immutable, so another object means a changed lease, whose previous end counts, or a new one.
      if (holder !== previous) deadlineMs = Math.min(deadlineMs, (previous ?? holder).expiresAtMs)
    }
  }
  return { firstLeaseEndMs, writeDeadlineMs: Math.max(firstLeaseEndMs, deadlineMs) }
}

/** When the first of the leases that an update removes or replaces would have expired. Infinity if there is none. */
export function getRemovedLeaseEndMs(before: readonly HolderEntry[], after: readonly HolderEntry[]): number {
  const remaining = new Set(after)
  const removed = before.filter((holder) => isLease(holder) && !remaining.has(holder))
  return removed.reduce((firstMs, { expiresAtMs }) => Math.min(firstMs, expiresAtMs), Number.POSITIVE_INFINITY)
}

/** No process relies on a share of a pool as its lease. */
const isLease = ({ shares }: HolderEntry): boolean => shares === undefined
