/** Renews a lock whose handle no caller has received yet, also if its lease has a fixed length. */

import type { Clock, Timer } from '../util/time/clock.js'
import { retryDelayMs, safetyMarginMs } from '../util/time/lease-timing.js'
import type { LeaseHandle } from './lease-handle.js'
import type { LeaseManager } from './lease-manager.js'

interface StartContext {
  readonly leaseManager: LeaseManager
  readonly clock: Clock
}

/**
 * Gives the lease its full length, or first awaits its `conflictCheck`. Resolves to whether it is held.
 *
 * @param extraMs how long the reply is expected to take. The store keeps the lock that much longer, so that a slow process can start too
 */
export async function renewBeforeStart(handle: LeaseHandle, extraMs: number, { leaseManager, clock }: StartContext): Promise<boolean> {
  const { lease } = handle
  if (lease.conflictCheck !== undefined) return lease.conflictCheck.then(() => handle.isActive)
  while (lease.pendingRenewal !== undefined) {
    await lease.pendingRenewal
    // One renewal serves all handles that wait for it.
    if (lease.hasSeveralHandles && handle.canStart) return true
  }
  if (!leaseManager.isTrackingHandle(handle)) return false

  const { ttlMs } = handle.terms
  // If nothing relies on the lease yet, its deadline may pass. The reply shows whether the store has kept the lock.
  if (!lease.hasSeveralHandles) leaseManager.unschedule(lease)
  lease.grantedAtMs = clock.now() + extraMs
  await leaseManager.renew(lease, ttlMs + extraMs)
  if (handle.state !== 'held') return false

  lease.sharedGrant.isTokenUnconfirmed = false
  lease.grantedAtMs = clock.now()
  // The extra time was meant for the reply, so the holder gets only `ttlMs`. Other handles may already rely on the longer lease.
  const shouldDropExtraTime = extraMs > 0 && handle.isActive && !lease.hasSeveralHandles
  if (shouldDropExtraTime) lease.sharedGrant.capValidity(lease.grantedAtMs + ttlMs, ttlMs)
  leaseManager.schedule(lease)
  return true
}

/**
 * Keeps renewing the lease. Returns a function that stops this, and resolves when the lease has its full length again. Returns undefined
 * if the lease is renewed anyway.
 */
export function renewUntilStart(handle: LeaseHandle, context: StartContext): (() => Promise<unknown>) | undefined {
  const { autoExtend, maxHoldMs, ttlMs } = handle.terms
  if (autoExtend && maxHoldMs === Number.POSITIVE_INFINITY) return undefined

  const { leaseManager, clock } = context
  const { lease } = handle
  let isStopped = false
  let timer: Timer | undefined
  let renewing: Promise<unknown> = Promise.resolve()
  const schedule = () => {
    if (isStopped || !leaseManager.isTrackingHandle(handle)) return
    const delayMs = lease.state === 'held' ? Math.min(ttlMs, lease.remainingMs) / 3 : retryDelayMs(lease.remainingMs)
    timer = clock.after(delayMs, () => (renewing = renewBeforeStart(handle, 0, context).then(schedule)))
  }
  schedule()

  return () => {
    isStopped = true
    timer?.cancel()
    return renewing.then(() => {
      const needsRenewal = clock.now() - lease.grantedAtMs > safetyMarginMs(ttlMs)
      return needsRenewal && renewBeforeStart(handle, 0, context)
    })
  }
}
