/**
 * Stops checking an owner's lock once its lock object is garbage-collected, because a workflow step usually drops that without a release.
 * The lock stays held in the store. Other locks have no finalizer: their holder may still be working without a reference.
 */

import { IS_WORKERD } from '../util/runtime.js'
import type { LeaseHandle } from './lease-handle.js'
import type { LeaseManager } from './lease-manager.js'

const registry = new FinalizationRegistry<{ handle: LeaseHandle; leaseManager: LeaseManager }>(({ handle, leaseManager }) => {
  // The signal may live on in others, such as one of `AbortSignal.any()`.
  if (!leaseManager.isTrackingHandle(handle) || handle.hasSignal) return

  leaseManager.drop(handle)
  handle.emit('halocksmith:dropped', {})
})

export function dropWhenCollected(lock: object, handle: LeaseHandle, leaseManager: LeaseManager): void {
  // In workerd, a finalizer does not belong to the holder's request.
  if (IS_WORKERD) return

  handle.tieContextTo(lock)
  registry.register(lock, { handle, leaseManager })
}
