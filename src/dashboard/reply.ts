/** The response bodies of `locks.json`. During a deploy, the page may be of another version than the server. */

import type { GracePeriod, LockInfo } from '../api.js'
import type { Turn } from '../labels.js'
import type { LimiterSummary, ProcessUsage } from '../locks/limiter-summary.js'

export interface BaseReply {
  readonly allowRelease: boolean
  /** The store's type and location, without credentials. Empty if unknown. */
  readonly store: string
  /** The total number of lock names. */
  readonly names: number
  /** The error message of the last query, if it failed. The data then comes from an earlier query. */
  readonly problem: string | undefined
  /** The store has not answered the last query yet, so the data comes from an earlier one. */
  readonly isLoading: boolean
  /** The same in all replies with the data of one query. */
  readonly snapshotId: number
  /** The time since the store returned the data. All other times in the reply, except `nextInMs`, count from that moment. */
  readonly ageMs: number
  /** The time until the cached data expires and the page should poll again. */
  readonly nextInMs: number
  /** Set while new locks wait. The text can change between versions. */
  readonly gracePeriod?: (GracePeriod & { readonly message: string }) | undefined
}

/**
 * The list of locks, optionally filtered by a search. A rate limiter is one row and one of the `names`, and its used quota does not count
 * as holders in `history`. The turns of idempotent requests are omitted.
 */
export interface ListReply extends BaseReply {
  /** The number of matching locks. */
  readonly found: number
  /** The first matches in sort order. */
  readonly rows: readonly LockListRow[]
  /** Holder and waiter counts, oldest first. There are gaps where no page was open. */
  readonly history: readonly HistoryPoint[]
}
export type HistoryPoint = readonly [agoMs: number, held: number, waiting: number]

export interface LockListRow {
  readonly name: string
  /** The oldest holder. */
  readonly holder: LockInfo | undefined
  readonly holders: number
  /** For a semaphore with holders, how many of its permits are in use. For readers, `read lock`. */
  readonly usage?: string | undefined
  readonly waiting: number
  /** The longest wait. */
  readonly waitedMs: number
  /** Set if the row is a rate limiter. It then has no `holder`, and `usage` describes its limits. */
  readonly rateLimiter?: LimiterSummary | undefined
  /** Set if requests wait although the lock has no holder, on a store that supports `guard()`. */
  readonly mayBeGuarded?: boolean
  /** Set if requests wait and the queue has stopped. The details of the name then have a `hint`. */
  readonly isStalled?: boolean
}

/** The details of one lock, with its first holders and waiters. */
export interface NameReply extends BaseReply {
  readonly name: string
  readonly holders: number
  /** See {@link LockListRow.usage}. */
  readonly usage?: string | undefined
  readonly waiting: number
  /** Identifies the set of holders. A force release of all sends it back, so that it cannot affect another holder. */
  readonly holdersTag: string
  readonly held: readonly LockInfo[]
  /** The requests that wait in their process follow, without a `position`. */
  readonly pending: readonly LockInfo[]
  /** The rate limiter that has this name, if any. The other fields describe the lock of that name. */
  readonly rateLimiter?: LimiterDetails | undefined
  /** The name of the rate limiter that this lock is part of, if any. */
  readonly partOf?: string | undefined
  /** Whether the holders are a rate limiter's used quota or its pause. */
  readonly isQuota?: boolean
  /** Set if the lock orders the attempts of an owner to acquire another lock with `idempotent`. */
  readonly turn?: Turn | undefined
  /** Set if the store supports `guard()`, whose transaction outlasts a force release. */
  readonly canGuard?: boolean
  /** Why requests may be waiting, if the entries do not show it. The text can change between versions. */
  readonly hint?: string | undefined
  /** The lock of a rate limiter's concurrency slots, if the same calls have had all of them for long. */
  readonly stalledSlots?: string
}

export interface LimiterDetails extends LimiterSummary {
  /** The names of its locks that have holders or waiters. */
  readonly locks: readonly string[]
  readonly processCount: number
  /** The first processes. */
  readonly processes: readonly ProcessUsage[]
}
