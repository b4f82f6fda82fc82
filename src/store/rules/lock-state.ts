/**
 * The state of one name as plain data, so that it can be stored as JSON. Times are milliseconds of the store's clock. New members must be optional,
 * because states written by an older version lack them.
 */

import type { ClaimRequest } from '../store.js'
import { NEVER_MS } from './expiry.js'

export interface LockState {
  /** In the order of their grants. */
  holders: HolderEntry[]
  /** The next one first. */
  queue: WaiterEntry[]
  /** Ids whose requests are refused if they still arrive. */
  tombstones: Tombstone[]
  cachedResult?: CachedResultEntry | undefined
  lastToken: number
  lastTicket: number
  /** When it was last held. */
  lastHeldMs: number
}

/** What has to be remembered of a claim's request. */
export type ClaimParams = Pick<
  ClaimRequest,
  'id' | 'mode' | 'permits' | 'limit' | 'ttlMs' | 'priority' | 'info' | 'acceptCachedResult' | 'keepForMs'
>

export interface HolderEntry {
  claim: ClaimParams
  fencingToken: number
  readonly sinceMs: number
  expiresAtMs: number
  /** The grant ends with the process of this session. Absent: its lease alone decides. */
  session?: string | undefined
  /** It was released with `keepMs`: the name stays taken until `endsMs`, and nobody can renew or release it. */
  isRetained?: boolean
}

export interface WaiterEntry {
  claim: ClaimParams
  readonly ticket: number
  readonly sinceMs: number
  /** When it last showed that it is alive. */
  lastSeenMs: number
  /** It need not show that it is alive: the store sees when its process ends. */
  isMonitored?: boolean
}

export interface Tombstone {
  readonly id: string
  expiresAtMs: number
}

/** What a function in `once` returned or threw, as text. */
export interface CachedResultEntry {
  readonly text: string
  /** Claims with a ticket up to this one waited at that time, and get the outcome whenever they ask. */
  readonly maxTicket: number
  /** Other claims get it until then. */
  freshUntilMs: number
  /** When it is dropped. */
  retainUntilMs: number
}

/** A name that nobody has used. */
export function createLockState(): LockState {
  return { holders: [], queue: [], tombstones: [], lastToken: 0, lastTicket: 0, lastHeldMs: 0 }
}

export function toClaimParams({
  id,
  mode,
  permits,
  limit,
  ttlMs,
  priority,
  info,
  acceptCachedResult: orOutcome,
  keepForMs,
}: ClaimRequest): ClaimParams {
  return {
    id,
    mode,
    permits,
    limit,
    ttlMs,
    priority,
    info,
    ...(orOutcome === true && { acceptCachedResult: orOutcome }),
    ...(keepForMs !== undefined && { keepForMs: Math.min(keepForMs, NEVER_MS) }),
  }
}
