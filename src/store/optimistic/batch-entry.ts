/** The updates of one lock name in a batch, from their first round until they are settled. */

import { systemClock } from '../../util/time/clock.js'
import type { DocumentSnapshot, DocumentUpdate } from '../documents/backend.js'
import { Contender } from './contention.js'

/** One call of `DocumentBackend.update()`. */
export interface UpdateJob {
  readonly onRead?: (() => void) | undefined
  readonly firstLineOnly: boolean
  readonly apply: (snapshot: DocumentSnapshot) => DocumentUpdate<unknown>
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

/** The jobs for one lock name in a batch. */
export interface BatchEntry {
  readonly key: string
  jobs: readonly UpdateJob[]
  /** Whether all jobs need only the first line of the document. */
  firstLineOnly: boolean
  isGuarded: boolean
  /** A write that was based on a known row has lost to another process. */
  hasLostWrite?: true
  /** The next read must sample the server's clock. One that follows a lost round need not. */
  needsTime: boolean
  readonly contender: Contender
  /** When the first lease of the lock expires on the server's clock, as far as the last round knew. */
  leaseEndMs: number
  /** Why the current round did not settle the jobs, unless another process wrote first. */
  obstacle?: 'reservation refused' | 'guard' | undefined
  /** The jobs have been resolved or rejected, and must not be applied again. */
  isSettled: boolean
  /**
   * The row version at which the write last found the guard row locked. If the next attempt finds it locked at the same version, the cause
   * was not a concurrent update: a user's transaction is guarding the lock.
   */
  guardedAtVersion?: number | undefined
  /** The state that the last round read, and since when it is known. The cache may have evicted it. */
  lastRead?: { readonly state: string | undefined; readonly seenAtMs: number }
  /** What the last read found out about the waiters' connections. It is not cached, because no write verifies it. */
  checkedKeys?: string | null | undefined
  /** The outcome of the jobs depends on whether a waiter of another process is still connected. */
  needsCheckedKeys?: boolean
}

export function createEntry(key: string, jobs: readonly UpdateJob[], needsQueue: boolean): BatchEntry {
  return {
    key,
    jobs,
    firstLineOnly: !needsQueue && jobs.every((job) => job.firstLineOnly),
    isGuarded: false,
    needsTime: true,
    contender: new Contender(systemClock.now()),
    leaseEndMs: Number.POSITIVE_INFINITY,
    isSettled: false,
  }
}

/** Halves a batch, to find the job whose value the server rejects. Returns undefined if there is only one job. */
export function splitBatch(entries: readonly BatchEntry[]): BatchEntry[][] | undefined {
  const halve = <T>(items: readonly T[]) => [items.slice(0, items.length >> 1), items.slice(items.length >> 1)]
  if (entries.length > 1) return halve(entries)
  const [entry] = entries
  return entry !== undefined && entry.jobs.length > 1
    ? halve(entry.jobs).map((jobs) => [createEntry(entry.key, jobs, !entry.firstLineOnly)])
    : undefined
}

export function resolveJobs(entry: BatchEntry, results: readonly unknown[]): void {
  entry.isSettled = true
  for (const [i, { resolve }] of entry.jobs.entries()) resolve(results[i])
}

export function rejectJobs(entry: BatchEntry, error: unknown): void {
  entry.isSettled = true
  for (const { reject } of entry.jobs) reject(error)
}

/** Only renewals do without the queue. */
export function hasRenewal(jobs: readonly UpdateJob[]): boolean {
  return jobs.some((job) => job.firstLineOnly)
}

/** Records a round that did not settle the entry, and rejects its jobs if that was their last. */
export function recordRound(entry: BatchEntry, startedMs: number): void {
  const { contender, obstacle } = entry
  const nowMs = systemClock.now()
  entry.obstacle = undefined
  // Detecting a guard takes two rounds, which a reservation would not shorten.
  if (obstacle !== 'guard') contender.recordLoss(nowMs, nowMs - startedMs, obstacle === 'reservation refused')
  const { failure } = contender
  if (failure !== undefined) rejectJobs(entry, failure)
}
