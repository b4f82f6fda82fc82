/** Implements `restore()`: confirms with the store that serialized locks, or those of an owner, are still held, by renewing them for this locksmith. */

import { checkObject, readOption, rejectUnknownOptions } from '../checks.js'
import { LockClosedError, LockLostError, LockUnavailableError } from '../errors.js'
import type { LeaseGrant, LeaseTerms } from '../lease/lease.js'
import type { SessionContext } from '../lease/session-context.js'
import { SharedGrant } from '../lease/shared-grant.js'
import { getOwnerFilter, getOwnersToken, parseOwnership } from '../locks/lock-info.js'
import { EXCLUSIVE } from '../locks/mutex.js'
import type { SerializedLock } from '../locks/serialization.js'
import { checkOwner } from '../options/acquire.js'
import { checkName } from '../options/names.js'
import { type HolderRecord, type LockStore, type RenewReply, VERIFY_TTL_MS } from '../store/store.js'
import type { Subscription } from './subscription.js'

/** Identifies a lock that was acquired with the option `owner`. */
export interface OwnedLock {
  /** The lock name. */
  name: string
  /** The `owner` that the lock was acquired with. */
  owner: string
}

/** `info` is that of a holder in the store. With `writesInfo`, the renewal stores it and the token. @internal */
export type RestoredPart = SerializedLock & { readonly info?: string; readonly writesInfo?: boolean | undefined }

interface Restored {
  readonly terms: LeaseTerms
  readonly grant: LeaseGrant
  /** For an owner's lock: a verification, which tells whether another process has extended it further. */
  readonly verification: { readonly reply: RenewReply; readonly sentAtMs: number } | undefined
}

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

/** Renews each part of the lock once. Automatic renewal must start only when all have succeeded, because a partial lock cannot be released. @internal */
export async function restoreGrants(source: RestoredPart[] | OwnedLock, context: RestoreContext): Promise<Restored[]> {
  const { store, clock, session, subscription } = context
  const parts: readonly RestoredPart[] = Array.isArray(source) ? source : [await findOwnedLock(source, context)]
  const restored: Restored[] = []
  // The parts can have different tokens. The renewal records the largest for all of them.
  const fencingToken = Math.max(...parts.map((part) => part.fencingToken))
  for (const { name, id, autoExtend, minReplicas, owner, maxHoldMs = Number.POSITIVE_INFINITY, minHoldMs = 0, ...part } of parts) {
    const { info = context.info } = part
    const ttlMs = Math.min(part.ttlMs, maxHoldMs)
    const keepForMs = autoExtend ? maxHoldMs : undefined
    const binding = store.detectsProcessExit === true ? [{ session: owner === undefined ? session : undefined, keepForMs }] : []
    const holder = part.fencingToken < fencingToken || part.writesInfo ? { fencingToken, info } : undefined
    const sentAtMs = clock.now()
    const verify = () => (owner === undefined ? undefined : store.renew(name, id, VERIFY_TTL_MS).catch(() => undefined))
    const renew = () => Promise.all([store.renew(name, id, ttlMs, holder, minReplicas, ...binding), verify()])
    // The store releases the lock when this process exits, so the session must be registered first. A `TestStore` notifies all sessions.
    const subscribe = () => (store.detectsProcessExit === true || store.isSynchronous === true ? subscription.ready() : undefined)
    const [reply, verified] = await request(name, context, () => subscribe()?.then(renew) ?? renew())
    // See `LeaseManager.checkRenewal()`.
    const storedToken = Math.max(fencingToken, (reply.status === 'held' && reply.fencingToken) || 0)
    const isSameGrant =
      storedToken === fencingToken || (owner !== undefined && (await request(name, context, () => isRaisedByOwner(store, name, id))))
    if (reply.status === 'lost' || !isSameGrant)
      throw createRestoreError(name, `it has expired or was released${owner === undefined ? '. Acquire it again' : ''}`)
    const lockMode = part.shared === undefined ? EXCLUSIVE : { mode: 'counted' as const, ...part.shared }
    const granted = { id, ...lockMode, ttlMs, priority: 0, minReplicas, keepForMs }
    const terms = { name, claimId: id, info, ttlMs, autoExtend, maxHoldMs, minHoldMs, minReplicas, owner }
    const grant = { fencingToken, validUntilMs: reply.validUntilMs }
    const sharedGrant = new SharedGrant({ request: granted, storedInfo: info, inDoubt: false }, grant, clock.now())
    sharedGrant.isRestored = true
    sharedGrant.raiseToken(storedToken)
    const verification = verified && { reply: verified, sentAtMs }
    restored.push({ terms, grant: { sharedGrant, fencingToken, grantedAtMs: sharedGrant.receivedAtMs }, verification })
  }
  return restored
}

/** An owner can hold several permits of a semaphore. Returns the oldest. */
async function findOwnedLock({ name, owner }: OwnedLock, context: RestoreContext): Promise<RestoredPart> {
  const { held, uncertain = [] } = await request(name, context, () => context.store.query({ name, ...getOwnerFilter(owner) }))
  for (const holder of held.sort((a, b) => a.fencingToken - b.fencingToken)) {
    const { id, info, mode, permits, limit } = holder
    const ownership = parseOwnership(info)
    if (ownership?.owner !== owner || ownership.isProvisional) continue
    const { ttlMs, minReplicas } = ownership
    const shared = mode === 'counted' && { shared: { permits, limit } }
    const { isQuorum } = context.store
    const fencingToken = getOwnersToken(holder, isQuorum)
    // On a quorum, only a minority may know what the query has returned. Elsewhere, writing that back could only undo a newer info.
    return { name, id, ttlMs, autoExtend: false, fencingToken, minReplicas, owner, info, writesInfo: isQuorum, ...shared }
  }
  const isOwn = ({ info }: HolderRecord) => parseOwnership(info)?.owner === owner
  const subject = `the owner ${JSON.stringify(owner)}`
  const createUnknownError = (reason: string) => new LockUnavailableError(`${getPrefix(name)}: ${reason}`, { key: name })
  // The commit of a provisional lock may be in flight, even if its attempt was canceled. A last step must not miss that lock.
  if (held.some(isOwn)) throw createUnknownError(`an idempotent request of ${subject} is still acquiring it. Retry in a few seconds`)
  if (uncertain.some(isOwn))
    throw createUnknownError(`too few servers responded to tell whether ${subject} holds it. Retry when they are back`)
  throw createRestoreError(name, `${subject} does not hold it`)
}

/** A larger token can also belong to another grant, which a late request has obtained with the same ID. */
export async function isRaisedByOwner(store: LockStore, name: string, id: string): Promise<boolean> {
  const { held } = await store.query({ name, holdersOnly: true })
  return held.some((holder) => holder.id === id && parseOwnership(holder.info)?.committedToken !== undefined)
}

const getPrefix = (name: string): string => `Failed to restore lock ${JSON.stringify(name)}`

function request<T>(name: string, { isClosed }: RestoreContext, send: () => Promise<T>): Promise<T> {
  if (isClosed()) throw new LockClosedError(`${getPrefix(name)}: the locksmith was closed`, { key: name })
  return send().catch((cause) => {
    throw new LockUnavailableError(`${getPrefix(name)}: ${cause.message}`, { key: name, cause })
  })
}

function createRestoreError(name: string, reason: string): LockLostError {
  return new LockLostError(`${getPrefix(name)}: ${reason}`, { key: name })
}
