/** Implements `restore()`: confirms with the store that serialized locks, or those of an owner, are still held, by renewing them for this locksmith. */

import { checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { LockClosedError, LockLostError, LockUnavailableError } from '../errors.js'
import type { LeaseGrant, LeaseTerms } from '../lease/lease.js'
import type { SessionContext } from '../lease/session-context.js'
import { SharedGrant } from '../lease/shared-grant.js'
import { parseOwnership } from '../locks/lock-info.js'
import { EXCLUSIVE } from '../locks/mutex.js'
import type { SerializedLock } from '../locks/serialization.js'
import { checkOwner } from '../options/acquire.js'
import { checkName } from '../options/names.js'
import type { Subscription } from './subscription.js'

/** Identifies a lock that was acquired with the option `owner`. */
export interface OwnedLock {
  /** The lock name. */
  name: string
  /** The `owner` that the lock was acquired with. */
  owner: string
}

/** `info` is that of a holder in the store. */
type Part = SerializedLock & { readonly info?: string }

interface RestoreContext extends SessionContext {
  readonly info: string
  readonly subscription: Subscription
  isClosed(): boolean
}

const OWNED_LOCK_KEYS = new Set(['name', 'owner'])

export function checkOwnedLock(lock: OwnedLock): OwnedLock {
  return readOption('lock', lock, () => {
    checkObject('lock', lock as unknown)
    rejectUnknownOptions(lock, OWNED_LOCK_KEYS, 'restore(), which takes a string from serialize(), or { name, owner }')
    return { name: checkName(lock.name), owner: checkOwner(lock.owner) }
  })
}

/** Renews each part of the lock once. Automatic renewal must start only when all have succeeded, because a partial lock cannot be released. */
export async function restoreGrants(source: SerializedLock[] | OwnedLock, context: RestoreContext): Promise<[LeaseTerms, LeaseGrant][]> {
  const { store, clock, session, subscription } = context
  const parts: readonly Part[] = Array.isArray(source) ? source : [await findOwnedLock(source, context)]
  const restored: [LeaseTerms, LeaseGrant][] = []
  // The parts can have different tokens. The renewal records the largest for all of them.
  const fencingToken = Math.max(...parts.map((part) => part.fencingToken))
  for (const { name, id, autoExtend, minReplicas, owner, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
    const { info = context.info } = part
    const ttlMs = Math.min(part.ttlMs, maxHoldMs)
    const keepForMs = autoExtend ? maxHoldMs : undefined
    const binding = store.detectsProcessExit === true ? [{ session: owner === undefined ? session : undefined, keepForMs }] : []
    // On a quorum, only a minority may know the token that a query has returned.
    const holder = part.fencingToken < fencingToken || part.info !== undefined ? { fencingToken, info } : undefined
    const renew = () => store.renew(name, id, ttlMs, holder, minReplicas, ...binding)
    // The store releases the lock when this process exits, so the session must be registered first.
    const subscribe = () => (store.detectsProcessExit === true ? subscription.ready() : undefined)
    const reply = await request(name, context, () => subscribe()?.then(renew) ?? renew())
    // See `LeaseManager.checkRenewal()`.
    if (reply.status === 'lost' || (reply.fencingToken ?? 0) > fencingToken) throw createLostError(name, 'it has expired or was released')
    const lockMode = part.shared === undefined ? EXCLUSIVE : { mode: 'counted' as const, ...part.shared }
    const granted = { id, ...lockMode, ttlMs, priority: 0, minReplicas, keepForMs }
    const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas, owner }
    const grant = { fencingToken, validUntilMs: reply.validUntilMs }
    const sharedGrant = new SharedGrant({ request: granted, storedInfo: info, inDoubt: false }, grant, clock.now())
    sharedGrant.isRestored = true
    restored.push([terms, { sharedGrant, fencingToken, grantedAtMs: sharedGrant.receivedAtMs }])
  }
  return restored
}

/** An owner can hold several permits of a semaphore. Returns the oldest. */
async function findOwnedLock({ name, owner }: OwnedLock, context: RestoreContext): Promise<Part> {
  const { held } = await request(name, context, () => context.store.query({ name, holdersOnly: true }))
  for (const { id, fencingToken, info, mode, permits, limit } of held.sort((a, b) => a.fencingToken - b.fencingToken)) {
    const [holderOwner, ttlMs = 0, minReplicas] = parseOwnership(info) ?? []
    const shared = mode === 'counted' && { shared: { permits, limit } }
    if (holderOwner === owner) return { name, id, ttlMs, autoExtend: false, fencingToken, minReplicas, owner, info, ...shared }
  }
  throw createLostError(name, `the owner ${JSON.stringify(owner)} does not hold it`)
}

const getPrefix = (name: string): string => `Failed to restore lock ${JSON.stringify(name)}`

function request<T>(name: string, { isClosed }: RestoreContext, send: () => Promise<T>): Promise<T> {
  if (isClosed()) throw new LockClosedError(`${getPrefix(name)}: the locksmith was closed`, { key: name })
  return send().catch((cause) => {
    throw new LockUnavailableError(`${getPrefix(name)}: ${cause.message}`, { key: name, cause })
  })
}

function createLostError(name: string, reason: string): LockLostError {
  return new LockLostError(`${getPrefix(name)}: ${reason}. Acquire it again`, { key: name })
}
