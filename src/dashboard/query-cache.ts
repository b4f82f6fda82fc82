/** Caches the result of `query()` for the dashboard: the store is queried on demand, and at most once per second for all open pages. */

import type { Locksmith } from '../api.js'
import { explainGracePeriod } from '../locks/wait-reason.js'
import { waitAtMost } from '../util/async/timeout.js'
import { systemClock } from '../util/time/clock.js'
import { monotonicMs } from '../util/time/native-timers.js'
import type { BaseReply, HistoryPoint } from './reply.js'
import { type LockSummary, type Summaries, summarizeLocks } from './summaries.js'

const MIN_INTERVAL_MS = 1_000
/** The interval is at least this multiple of a query's duration, so that a store with many locks is not kept busy. */
const INTERVAL_FACTOR = 10
const MAX_INTERVAL_MS = 10_000
/** After this time, a request gets the previous result. The page gives up after twice as long. */
const MAX_WAIT_MS = 3_000
/** The time span of the chart. */
const HISTORY_MS = 300_000

type Totals = readonly [held: number, waiting: number]

/** Of a rate limiter, only the concurrency slots count as holders. */
const getTotals = (locks: readonly LockSummary[]): Totals => [
  locks.reduce((sum, { limiter, held }) => sum + (limiter?.slots ?? held.length), 0),
  locks.reduce((sum, { waiting }) => sum + waiting, 0),
]

export class QueryCache {
  /** The result of the last successful query, if any. */
  summaries: Summaries | undefined
  /** The grace period at the time of that query. */
  gracePeriod: BaseReply['gracePeriod']
  private loadedAtMs = 0
  private lastError: string | undefined
  private readonly samples: { atMs: number; totals: Totals }[] = []
  private inFlight: Promise<void> | undefined
  private nextAtMs = Number.NEGATIVE_INFINITY
  private previousTookMs = 0

  constructor(private readonly locksmith: Pick<Locksmith, 'query'>) {}

  /** Resolves when `summaries` is fresh, or `freshness` says why it is not. Never rejects. */
  async refresh(): Promise<void> {
    if (this.inFlight === undefined && monotonicMs() < this.nextAtMs) return
    this.inFlight ??= this.load().finally(() => {
      this.inFlight = undefined
    })
    await (this.summaries === undefined ? this.inFlight : waitAtMost(MAX_WAIT_MS, systemClock, this.inFlight))
  }

  get freshness(): Pick<BaseReply, 'problem' | 'isLoading' | 'snapshotId' | 'ageMs'> {
    const { lastError, inFlight, loadedAtMs } = this
    return { problem: lastError, isLoading: inFlight !== undefined, snapshotId: loadedAtMs, ageMs: Math.round(monotonicMs() - loadedAtMs) }
  }

  /** Makes the next `refresh()` query the store. */
  invalidate(): void {
    this.nextAtMs = Number.NEGATIVE_INFINITY
  }

  /** The time until `refresh()` queries the store again. */
  get nextInMs(): number {
    return Math.max(0, Math.ceil(this.nextAtMs - monotonicMs()))
  }

  getHistory(): HistoryPoint[] {
    return this.samples.map(({ atMs, totals }) => [Math.round(this.loadedAtMs - atMs), ...totals])
  }

  private async load(): Promise<void> {
    const startedMs = monotonicMs()
    try {
      const snapshot = await this.locksmith.query()
      const loadedAtMs = monotonicMs()
      const summaries = await summarizeLocks(snapshot)
      const { gracePeriod } = snapshot
      this.summaries = summaries
      this.gracePeriod = gracePeriod && { ...gracePeriod, message: explainGracePeriod(gracePeriod) }
      this.loadedAtMs = loadedAtMs
      this.lastError = undefined
      this.addSample(summaries)
      const tookMs = monotonicMs() - startedMs
      // A single slow query has probably waited for a connection, so use the faster of the last two.
      const intervalMs = Math.min(MAX_INTERVAL_MS, INTERVAL_FACTOR * Math.min(tookMs, this.previousTookMs))
      this.previousTookMs = tookMs
      this.nextAtMs = startedMs + Math.max(MIN_INTERVAL_MS, intervalMs)
    } catch (error) {
      this.lastError = (error as Error).message
      this.nextAtMs = monotonicMs() + MIN_INTERVAL_MS
    }
  }

  private addSample({ rows }: Summaries): void {
    const atMs = this.loadedAtMs
    this.samples.push({ atMs, totals: getTotals(rows) })
    while ((this.samples[0]?.atMs ?? atMs) < atMs - HISTORY_MS) this.samples.shift()
  }
}
