/** Implements `restore()`: confirms with the store that serialized locks are still held, by renewing them for this locksmith. */

import { LockClosedError, LockLostError, LockUnavailableError } from '../errors.js'
import type { LeaseGrant, LeaseTerms } from '../lease/lease.js'
import type { SessionContext } from '../lease/session-context.js'
import { SharedGrant } from '../lease/shared-grant.js'
import { EXCLUSIVE } from '../locks/mutex.js'
import { parseSerializedLocks } from '../locks/serialization.js'
import type { Subscription } from './subscription.js'

interface RestoreContext extends SessionContext {
  readonly info: string
  readonly subscription: Subscription
  isClosed(): boolean
}

/** Renews each part of the lock once. Automatic renewal must start only when all have succeeded, because a partial lock cannot be released. */
export async function restoreGrants(serialized: string, context: RestoreContext): Promise<[LeaseTerms, LeaseGrant][]> {
  const { store, clock, session, info, subscription } = context
  const parts = parseSerializedLocks(serialized)
  const restored: [LeaseTerms, LeaseGrant][] = []
  // The parts can have different tokens. The renewal records the largest for all of them.
  const fencingToken = Math.max(...parts.map((part) => part.fencingToken))
  for (const { name, id, autoExtend, minReplicas, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
    const prefix = `Failed to restore lock ${JSON.stringify(name)}`
    const ttlMs = Math.min(part.ttlMs, maxHoldMs)
    if (context.isClosed()) throw new LockClosedError(`${prefix}: the locksmith was closed`, { key: name })
    const keepForMs = autoExtend ? maxHoldMs : undefined
    const binding = store.detectsProcessExit === true ? [{ session, keepForMs }] : []
    const holder = part.fencingToken < fencingToken ? { fencingToken, info } : undefined
    const renew = () => store.renew(name, id, ttlMs, holder, minReplicas, ...binding)
    // The store releases the lock when this process exits, so the session must be registered first.
    const subscribing = store.detectsProcessExit === true ? subscription.ready() : undefined
    const reply = await (subscribing === undefined ? renew() : subscribing.then(renew)).catch((cause) => {
      throw new LockUnavailableError(`${prefix}: ${cause.message}`, { key: name, cause })
    })
    // See `LeaseManager.checkRenewal()`.
    if (reply.status === 'lost' || (reply.fencingToken ?? 0) > fencingToken)
      throw new LockLostError(`${prefix}: it has expired or was released. Acquire it again`, { key: name })
    const lockMode = part.shared === undefined ? EXCLUSIVE : { mode: 'counted' as const, ...part.shared }
    const request = { id, ...lockMode, ttlMs, priority: 0, minReplicas, keepForMs }
    const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas }
    const grant = { fencingToken, validUntilMs: reply.validUntilMs }
    const sharedGrant = new SharedGrant({ request, storedInfo: info, inDoubt: false }, grant, clock.now())
    sharedGrant.isRestored = true
    restored.push([terms, { sharedGrant, fencingToken, grantedAtMs: sharedGrant.receivedAtMs }])
  }
  return restored
}
