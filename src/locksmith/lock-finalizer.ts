/** Stops renewing held locks that were garbage-collected. They can no longer be released and would stay locked forever. */

import type { Lease } from '../lease/lease.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import { warn } from '../warnings.js'

interface TrackedLock {
  readonly lease: Lease
  readonly leaseManager: LeaseManager
}

let hasWarned = false

const lockRegistry = new FinalizationRegistry<TrackedLock>(({ lease, leaseManager }) => {
  if (!leaseManager.isTracking(lease)) return
  leaseManager.untrack(lease)
  lease.emit('halocksmith:dropped', {})
  if (hasWarned || lease.isDetached) return
  hasWarned = true
  const message = `the held lock ${JSON.stringify(lease.terms.name)} was dropped without release(); it is not renewed any more and ends with its lease`
  warn('FORGOTTEN', message, lease.terms.name)
})

/** Stops renewing a lease once its public `handle` is collected, because it can no longer be released. Warns once per process. */
export function untrackWhenCollected(handle: object, lease: Lease, leaseManager: LeaseManager): void {
  // Registration is slow, and most locks are released before their first renewal.
  lease.deferFinalizer(handle, (target) => lockRegistry.register(target, { lease, leaseManager }))
}
