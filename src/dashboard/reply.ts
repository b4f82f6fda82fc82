/** The response bodies of `locks.json`. Field names must not change: a page that an older version served may still be polling. */

import type { LockInfo } from '../index.js'

interface BaseReply {
  readonly allowRelease: boolean
  /** The store's type and location, without credentials. Empty if unknown. */
  readonly store: string
  /** The total number of lock names. */
  readonly names: number
  /** The error message of the last query, if it failed. The data then comes from an earlier query. */
  readonly problem: string | undefined
  /** The time until the cached data expires and the page should poll again. */
  readonly nextInMs: number
}

/** The list of locks, optionally filtered by a search. */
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
}

/** The details of one lock, with its first holders and waiters. */
export interface NameReply extends BaseReply {
  readonly name: string
  readonly holders: number
  /** See {@link LockListRow.usage}. */
  readonly usage?: string | undefined
  readonly waiting: number
  /** The highest fencing token among the holders, or 0. A force release sends it back, so that it cannot affect a newer holder. */
  readonly newestToken: number
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
}
