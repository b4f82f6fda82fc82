/** Sends a renewal to the store, and checks that the reply is about the grant that this process knows. */

import type { ClaimRequest, HolderUpdate, LockStore, OwnerBinding, RenewReply } from '../store/store.js'
import type { Custodian, LeaseTerms } from './lease.js'
import type { SharedGrant } from './shared-grant.js'

export type HeldReply = Extract<RenewReply, { status: 'held' }>

/**
 * `replaced`: the store has a token that this process has never had, so the grant is another one. A late request has obtained it after the
 * lock was lost, and other processes may have held the lock in between.
 */
export type CheckedReply = RenewReply | { readonly status: 'replaced' }

/** A lease, or a lock that is being restored and has none yet. */
export interface RenewalTarget {
  readonly id: string
  readonly terms: Pick<LeaseTerms, 'name' | 'minReplicas'>
  readonly belongsTo: Custodian
  readonly sharedGrant: Pick<SharedGrant, 'lastToken' | 'raiseToken'>
}

/** The part of the `SessionContext` that a renewal needs. */
interface RenewalContext {
  readonly store: LockStore
  readonly isRaisedByOwner: (name: string, id: string) => Promise<boolean>
}

/** The arguments of `LockStore.renew()`. */
export interface Renewal {
  readonly ttlMs: number
  readonly holder?: HolderUpdate | undefined
  /** Default: that of the target. */
  readonly minReplicas?: number | undefined
  readonly binding?: OwnerBinding | undefined
}

/** Every renewal of the main thread. Calls `apply` in the same tick as the check, so that the verdict cannot become outdated. */
export async function sendRenewal<T>(
  { store, isRaisedByOwner }: RenewalContext,
  target: RenewalTarget,
  { ttlMs, holder, minReplicas = target.terms.minReplicas, binding }: Renewal,
  apply: (reply: CheckedReply) => T,
): Promise<T> {
  const { id, terms } = target
  // The request stores the holder's token, possibly even if it fails. A later reply with that token must not count as `replaced`.
  if (holder !== undefined) target.sharedGrant.raiseToken(holder.fencingToken)
  const bindings = binding !== undefined && store.detectsProcessExit === true ? [binding] : []
  const reply = await store.renew(terms.name, id, ttlMs, holder, minReplicas, ...bindings)

  // An unknown token usually means another grant. But an owner also raises the token when it acquires the lock with further names.
  const mayBeRaisedByOwner = target.belongsTo === 'owner' && hasUnknownToken(target, reply)
  if (mayBeRaisedByOwner && (await isRaisedByOwner(terms.name, id))) target.sharedGrant.raiseToken(getToken(reply))
  return apply(checkRenewal(target, reply))
}

/** Renews a grant that has no lease yet. Resolves to undefined unless the store still has it with the same token. */
export async function renewGrant(store: LockStore, request: ClaimRequest, fencingToken: number): Promise<HeldReply | undefined> {
  const reply = await store.renew(request.name, request.id, request.ttlMs, undefined, request.minReplicas)
  return reply.status === 'held' && (reply.fencingToken ?? fencingToken) === fencingToken ? reply : undefined
}

/** The reports of the worker thread pass this check too. The process that restores a lock may raise its token. */
export function checkRenewal(target: RenewalTarget, reply: RenewReply): CheckedReply {
  return target.belongsTo !== 'restorer' && hasUnknownToken(target, reply) ? { status: 'replaced' } : reply
}

function hasUnknownToken({ sharedGrant }: RenewalTarget, reply: RenewReply): boolean {
  return getToken(reply) > sharedGrant.lastToken
}

function getToken(reply: RenewReply): number {
  return (reply.status === 'held' && reply.fencingToken) || 0
}
