/** Stops renewing held locks that the program has lost: nobody could release them, and they would stay locked for ever. */

import type { Lease } from '../lease/lease.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import { warn } from '../warnings.js'

interface TrackedLock {
  readonly lease: Lease
  readonly leaseManager: LeaseManager
}

let warned = false

const registry = new FinalizationRegistry<TrackedLock>(({ lease, leaseManager: keeper }) => {
  if (!keeper.isTracking(lease)) return
  keeper.untrack(lease)
  lease.emit('halocksmith:dropped', {})
  if (warned || lease.isDetached) return
  warned = true
  const message = `the held lock ${JSON.stringify(lease.terms.name)} was dropped without release(); it is not renewed any more and ends with its lease`
  warn('FORGOTTEN', message, lease.terms.name)
})

/** Stops renewing when `handle`, which is all that the program has of the lock, has been collected. Warns once in a process. */
export function untrackWhenCollected(handle: object, lease: Lease, keeper: LeaseManager): void {
  // Most locks are released before their first renewal, and need no registration, which costs time.
  lease.deferFinalizer(handle, (watched) => registry.register(watched, { lease, leaseManager: keeper }))
}
