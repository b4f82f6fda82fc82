/** Cleans up after garbage-collected locksmiths and locks, whose connections and leases would otherwise last until the process exits. */

import type { LeaseHandle } from '../lease/lease-handle.js'
import type { LockServices } from '../locks/held-lock.js'
import { IS_WORKERD } from '../util/runtime.js'
import { systemClock } from '../util/time/clock.js'

/** Finalizer state. Must not reference the public locksmith, or that is never collected. */
export interface FinalizerState {
  /** Whether there are no running operations, pending claims, held locks or releases in flight. */
  isIdle(): boolean
  close(): Promise<unknown>
}

/** A collected locksmith may still have operations and locks. It is polled at this interval, and closed once they are gone. */
const IDLE_POLL_MS = 5_000

const locksmithRegistry = new FinalizationRegistry<FinalizerState>(closeWhenIdle)

function closeWhenIdle(locksmith: FinalizerState): void {
  if (locksmith.isIdle()) locksmith.close().catch(() => undefined)
  else systemClock.after(IDLE_POLL_MS, () => closeWhenIdle(locksmith))
}

/** Closes a locksmith once its public `handle` is collected. This matters when a module that creates one is reloaded repeatedly. */
export function closeWhenCollected(handle: object, locksmith: FinalizerState): void {
  locksmithRegistry.register(handle, locksmith)
}

const lockRegistry = new FinalizationRegistry<{ handle: LeaseHandle; services: LockServices }>(
  ({ handle, services: { leaseManager, warnings } }) => {
    const { lease } = handle
    if (!leaseManager.isTrackingHandle(handle)) return
    // A workflow step need not keep the handle of an owner's lock. Its signal may live on in others, such as one of `AbortSignal.any()`.
    if (lease.belongsTo === 'owner' && handle.hasSignal) return

    leaseManager.drop(handle)
    // The caller may have kept only the signal, and still be working.
    handle.requestStop('its lock object was garbage-collected, so it is no longer renewed', undefined)
    handle.emit('halocksmith:dropped', {})

    const isForgotten = lease.belongsTo === 'process' && !leaseManager.isTracking(lease)
    if (!isForgotten) return
    const message = `Lock ${JSON.stringify(lease.terms.name)} was garbage-collected without release(). It is no longer renewed and will expire. Keep a reference until you release it`
    warnings.warnOnce('FORGOTTEN', message, 'FORGOTTEN', lease.terms.name)
  },
)

/** Drops a handle once its public `lock` is collected. A lease without handles can no longer be released, so it is not renewed. */
export function dropWhenCollected(lock: object, handle: LeaseHandle, services: LockServices): void {
  // In workerd, a finalizer does not belong to the holder's request, and only that request may abort the signal.
  if (IS_WORKERD) return
  // If the store detects process exit, an application may hold a lock for its lifetime without a reference.
  if (services.store.detectsProcessExit === true && handle.terms.owner === undefined) return
  // Registration is slow, and most locks are released before their first renewal.
  handle.deferFinalizer(lock, (target) => lockRegistry.register(target, { handle, services }))
}
