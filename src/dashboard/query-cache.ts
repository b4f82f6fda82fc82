/** Queries the server when a page asks, but at most once a second, however many pages are open. */

import type { Locksmith } from '../index.js'
import { monotonicMs } from '../util/time/native-timers.js'
import type { HistoryPoint } from './reply.js'
import { type LockSummary, summarizeLocks } from './summaries.js'

const LOOK_EVERY_MS = 1_000
/** The pause after a query is at least so many times as long as the query took, so that very many locks do not keep the server busy. */
const REST = 10
const LONGEST_REST_MS = 10_000
/** How far back the chart goes. */
const HISTORY_MS = 300_000

export class QueryCache {
  /** The result of the last query that succeeded. Undefined: none has. */
  summaries: readonly LockSummary[] | undefined
  /** Why the last query failed. */
  lastError: string | undefined
  private readonly moments: { atMs: number; held: number; waiting: number }[] = []
  private looking: Promise<void> | undefined
  private nextAtMs = Number.NEGATIVE_INFINITY
  private beforeTookMs = 0

  constructor(private readonly locksmith: Pick<Locksmith, 'query'>) {}

  /** Resolves when `views` is fresh enough. Never rejects: see `problem`. */
  async refresh(): Promise<void> {
    if (this.looking === undefined && monotonicMs() < this.nextAtMs) return
    this.looking ??= this.ask().finally(() => {
      this.looking = undefined
    })
    await this.looking
  }

  /** Makes the next call of `look` query the server, because something was changed. */
  invalidate(): void {
    this.nextAtMs = Number.NEGATIVE_INFINITY
  }

  /** When `look` will query the server again. */
  get nextInMs(): number {
    return Math.max(0, Math.ceil(this.nextAtMs - monotonicMs()))
  }

  get history(): HistoryPoint[] {
    const nowMs = monotonicMs()
    return this.moments.map(({ atMs, held, waiting }) => [Math.round(nowMs - atMs), held, waiting])
  }

  private async ask(): Promise<void> {
    const startedMs = monotonicMs()
    try {
      const found = await this.locksmith.query()
      const views = await summarizeLocks(found)
      this.summaries = views
      this.lastError = undefined
      this.remember(
        found.held.length,
        views.reduce((sum, { waiting }) => sum + waiting, 0),
      )
      const tookMs = monotonicMs() - startedMs
      // A single slow query has probably waited for a connection, so the faster of the last two counts.
      const restMs = Math.min(LONGEST_REST_MS, REST * Math.min(tookMs, this.beforeTookMs))
      this.beforeTookMs = tookMs
      this.nextAtMs = startedMs + Math.max(LOOK_EVERY_MS, restMs)
    } catch (error) {
      this.lastError = (error as Error).message
      this.nextAtMs = monotonicMs() + LOOK_EVERY_MS
    }
  }

  private remember(held: number, waiting: number): void {
    const atMs = monotonicMs()
    this.moments.push({ atMs, held, waiting })
    while ((this.moments[0]?.atMs ?? atMs) < atMs - HISTORY_MS) this.moments.shift()
  }
}
