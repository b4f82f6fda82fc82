/** The data that the handler sends to the page. */

import type { LockInfo } from '../index.js'

interface BaseReply {
  readonly allowRelease: boolean
  /** How many names there are in all. */
  readonly names: number
  /** Why the last query failed. The data is then that of an earlier one. */
  readonly problem: string | undefined
  /** When to ask again: there is nothing new before. */
  readonly nextInMs: number
}

/** The names that a search has found, or all. */
export interface ListReply extends BaseReply {
  /** How many there are. */
  readonly found: number
  /** The first of them. */
  readonly rows: readonly LockListRow[]
  /** How many claims held and waited, the oldest first. There is a gap where the page was not open. */
  readonly history: readonly HistoryPoint[]
}
export type HistoryPoint = readonly [agoMs: number, held: number, waiting: number]

export interface LockListRow {
  readonly name: string
  /** The one who has held it longest. */
  readonly holder: LockInfo | undefined
  readonly holders: number
  readonly waiting: number
  /** The longest wait. */
  readonly waitedMs: number
}

/** One name, with its first holders and waiters. */
export interface NameReply extends BaseReply {
  readonly name: string
  readonly holders: number
  readonly waiting: number
  /** The token of the latest holder; 0: nobody holds it. A release sends it back, so that it can't hit a holder who was not shown. */
  readonly newestToken: number
  readonly held: readonly LockInfo[]
  readonly pending: readonly LockInfo[]
}
