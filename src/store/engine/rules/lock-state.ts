/**
 * The state of one lock, as plain data that a store can serialize. Times are milliseconds on the store's clock. New members must be
 * optional, because states written by older versions lack them.
 *
 * Holder and waiter entries are immutable, so that a store can reuse their serialized form.
 */

import { type ClaimRequest, HANDOFF_TOKENS } from '../../store.js'

/** Represents "never" in a stored state, because JSON has no Infinity. */
export const NEVER_MS = 2 ** 52

export interface SharedState {
  /** In grant order, except for the shares of pools. */
  holders: HolderEntry[]
  /** The next waiter is first. */
  queue: WaiterEntry[]
  /** Canceled ids, whose requests are rejected if they still arrive. */
  tombstones: Tombstone[]
  cachedResult?: CachedResultEntry | undefined
  /** In a record store: a holder has called `guard()`. The value increases with each call. */
  guardMark?: number | undefined
  lastToken: number
  lastTicket: number
  /** When the lock was last held. */
  lastHeldMs: number
}

/** The fields of a request that are stored with its holder or waiter. */
export type ClaimParams = Pick<
  ClaimRequest,
  'id' | 'mode' | 'permits' | 'limit' | 'ttlMs' | 'priority' | 'info' | 'acceptCachedResult' | 'keepForMs'
>

export interface HolderEntry {
  readonly claim: ClaimParams
  readonly fencingToken: number
  readonly sinceMs: number
  readonly expiresAtMs: number
  /** The grant is released when this session's process exits. Absent: only the lease applies. */
  readonly session?: string | undefined
  /** Released with `keepMs`: the entry blocks the lock until `expiresAtMs`, and cannot be renewed or released. */
  readonly isRetained?: boolean
  /** Set if the entry is a pool, or one of its shares: see `pool-rules.ts`. */
  readonly shares?: Shares
}

export interface Shares {
  /** When the step of the pool begins. */
  readonly startMs: number
  /** One share or several, in the stored format of `store/pools.ts`. */
  readonly text: string
  /** By pool slot. Only the slots in `text` are valid: the others may have passed to another process. */
  readonly infos: Readonly<Record<string, string | undefined>>
  readonly othersInfo: string
}

export interface WaiterEntry {
  readonly claim: ClaimParams
  readonly ticket: number
  readonly sinceMs: number
  /** When the waiter last polled, which shows that it is alive. */
  readonly lastSeenMs: number
  /** The store detects the exit of the waiter's process, so the waiter does not expire if it stops polling. */
  readonly isMonitored?: boolean
  /** The {@link Connections.ownKey} of the waiter's last request. Holders have none: a disconnected holder may still be working. */
  readonly connectionKey?: number | undefined
}

/** What a store knows about the connections of waiters. */
export interface Connections {
  /** Identifies the connection of the current request. */
  readonly ownKey: number
  /** Returns undefined if the state of the connection is unknown. */
  isOpen(key: number): boolean | undefined
}

export interface Tombstone {
  readonly id: string
  expiresAtMs: number
}

/** The serialized result or error of a `once` callback. */
export interface CachedResultEntry {
  readonly text: string
  /** Claims with tickets up to this one were waiting when the result was cached, and receive it whenever they poll. */
  readonly maxTicket: number
  /** Other claims receive the result until this time. */
  freshUntilMs: number
  /** When the result is deleted. */
  retainUntilMs: number
}

export function createSharedState(): SharedState {
  return { holders: [], queue: [], tombstones: [], cachedResult: undefined, lastToken: 0, lastTicket: 0, lastHeldMs: 0 }
}

/** Returns the greatest token that the holder's process may have used in exclusive local handoffs. Only a release reports the actual one. */
export function getMaxHandoffToken({ claim, fencingToken, isRetained }: HolderEntry): number {
  return claim.mode === 'exclusive' && !isRetained ? fencingToken + HANDOFF_TOKENS : fencingToken
}

export function toClaimParams(request: ClaimRequest): ClaimParams {
  const { id, mode, permits, limit, ttlMs, priority, info, acceptCachedResult, keepForMs } = request
  return {
    id,
    mode,
    permits,
    limit,
    ttlMs,
    priority,
    info,
    acceptCachedResult: acceptCachedResult === true,
    keepForMs: keepForMs === undefined ? undefined : Math.min(keepForMs, NEVER_MS),
  }
}
