/** Implements `restore()`: confirms with the store that serialized locks are still held, by renewing them for this locksmith. */

import { LockClosedError, LockLostError, LockUnavailableError } from '../errors.js'
import type { LeaseTerms } from '../lease/lease.js'
import { SharedGrant } from '../lease/shared-grant.js'
import type { LockServices } from '../locks/held-lock.js'
import { parseSerializedLocks } from '../locks/serialization.js'
import type { Subscription } from './subscription.js'

interface RestoreContext extends Pick<LockServices, 'store' | 'clock'> {
  readonly session: string
  readonly info: string
  readonly subscription: Subscription
  isClosed(): boolean
}

/** Returns the grants without tracking them: the caller could not release a partially restored lock, so it must not be kept renewed. */
export async function restoreGrants(serialized: string, context: RestoreContext): Promise<[LeaseTerms, SharedGrant][]> {
  const { store, clock, session, info, subscription } = context
  const parts = parseSerializedLocks(serialized)
  const restored: [LeaseTerms, SharedGrant][] = []
  for (const { name, id, autoExtend, fencingToken, minReplicas, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
    const prefix = `Failed to restore lock ${JSON.stringify(name)}`
    const ttlMs = Math.min(part.ttlMs, maxHoldMs)
    if (context.isClosed()) throw new LockClosedError(`${prefix}: the locksmith was closed`, { key: name })
    const keepForMs = autoExtend ? maxHoldMs : undefined
    const binding = store.detectsProcessExit === true ? [{ session, keepForMs }] : []
    const renew = () => store.renew(name, id, ttlMs, undefined, minReplicas, ...binding)
    // The store releases the lock when this process exits, so the session must be registered first.
    const subscribing = store.detectsProcessExit === true ? subscription.ready() : undefined
    const reply = await (subscribing === undefined ? renew() : subscribing.then(renew)).catch((cause) => {
      throw new LockUnavailableError(`${prefix}: ${cause.message}`, { key: name, cause })
    })
    if (reply.status === 'lost') throw new LockLostError(`${prefix}: it has expired or was released. Acquire it again`, { key: name })
    const request = { id, mode: 'exclusive', permits: 1, limit: 0, ttlMs, priority: 0, minReplicas, keepForMs } as const
    const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas }
    restored.push([terms, new SharedGrant(request, { fencingToken, validUntilMs: reply.validUntilMs }, false, false, info, clock.now())])
  }
  return restored
}
