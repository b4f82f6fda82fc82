/**
 * The state of one name as plain data, so that it can be stored as JSON. Times are milliseconds of the store's clock. New members must be optional,
 * because states written by an older version lack them.
 */

import type { ClaimRequest } from '../store.js'
import { NEVER_MS } from './lease-ends.js'

export interface NameState {
  /** In the order of their grants. */
  holders: Holder[]
  /** The next one first. */
  queue: Waiter[]
  /** Ids whose requests are refused if they still arrive. */
  withdrawn: Withdrawn[]
  outcome?: Outcome | undefined
  lastToken: number
  lastTicket: number
  /** When it was last held. */
  usedMs: number
}

/** What has to be remembered of a claim's request. */
export type Claim = Pick<ClaimRequest, 'id' | 'mode' | 'permits' | 'limit' | 'ttlMs' | 'priority' | 'info' | 'orOutcome' | 'keepForMs'>

export interface Holder {
  claim: Claim
  fencingToken: number
  readonly sinceMs: number
  endsMs: number
  /** The grant ends with the process of this session. Absent: its lease alone decides. */
  session?: string | undefined
  /** It was released with `keepMs`: the name stays taken until `endsMs`, and nobody can renew or release it. */
  isKept?: boolean
}

export interface Waiter {
  claim: Claim
  readonly ticket: number
  readonly sinceMs: number
  /** When it last showed that it is alive. */
  seenMs: number
  /** It need not show that it is alive: the store sees when its process ends. */
  isSeen?: boolean
}

export interface Withdrawn {
  readonly id: string
  untilMs: number
}

/** What a function in `once` returned or threw, as text. */
export interface Outcome {
  readonly text: string
  /** Claims with a ticket up to this one waited at that time, and get the outcome whenever they ask. */
  readonly ticket: number
  /** Other claims get it until then. */
  untilMs: number
  /** When it is dropped. */
  keptUntilMs: number
}

/** A name that nobody has used. */
export function unusedName(): NameState {
  return { holders: [], queue: [], withdrawn: [], lastToken: 0, lastTicket: 0, usedMs: 0 }
}

export function claimOf({ id, mode, permits, limit, ttlMs, priority, info, orOutcome, keepForMs }: ClaimRequest): Claim {
  return {
    id,
    mode,
    permits,
    limit,
    ttlMs,
    priority,
    info,
    ...(orOutcome === true && { orOutcome }),
    ...(keepForMs !== undefined && { keepForMs: Math.min(keepForMs, NEVER_MS) }),
  }
}
