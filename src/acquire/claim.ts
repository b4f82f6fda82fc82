/** A claim: what it asks for, how long it waits, and what it gets. */

import type { SharedGrant } from '../lease/shared-grant.js'
import type { ClaimRequest } from '../store/store.js'
import type { AsyncContext } from '../util/async/context.js'
import type { ClaimId } from '../util/claim-id.js'

/** What a claim asks for. The other fields of a {@link ClaimRequest} concern its place in the queue. */
export type Claim = Omit<ClaimRequest, 'id' | 'ticket' | 'queue'> & {
  /** The lock is handed off neither to this claim nor from it. */
  readonly strictOrder?: boolean | undefined
}

/** How long a claim waits. */
export interface WaitOptions {
  /** In ms. 0: exactly one attempt. Infinity: no limit. */
  readonly waitMs: number
  readonly signal?: AbortSignal | undefined
  /** Called once, when the claim has to wait. */
  readonly onWaiting?: (() => void) | undefined
  /** A long wait is normal, so that no warning is needed. Absent: false. */
  readonly isLongWaitExpected?: boolean | undefined
}

/** What a granted claim gets. */
export interface GrantedClaim {
  /** The claim's own id, for events. */
  readonly claimId: string | ClaimId
  readonly sharedGrant: SharedGrant
  readonly fencingToken: number
  /** When the claim was made and granted, and the async context of the acquire. */
  readonly startedAtMs: number
  readonly grantedAtMs: number
  readonly context: AsyncContext
}

/** What a claim of `once` gets if another caller has run the function: the outcome. */
export interface CacheHit {
  readonly cachedResult: string
}

/** Whether a lock that was granted to one claim can be handed off to the other: both ask the server for the same, and for the same time. */
export function isHandoffCompatible(a: Omit<Claim, 'name' | 'info' | 'priority'>, b: Claim): boolean {
  if (a.strictOrder || b.strictOrder) return false
  const alike =
    (a.minReplicas ?? 0) === (b.minReplicas ?? 0) &&
    (a.acceptCachedResult === true) === (b.acceptCachedResult === true) &&
    a.keepForMs === b.keepForMs
  return a.mode === b.mode && a.permits === b.permits && a.limit === b.limit && a.ttlMs === b.ttlMs && alike
}
