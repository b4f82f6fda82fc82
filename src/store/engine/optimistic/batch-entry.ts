/** The update of one lock name, from its first round until it is settled. */

import { systemClock } from '../../../util/time/clock.js'
import { StoreFailure } from '../../store.js'
import type { Apply, LockDocument, OperationBatch } from '../documents/backend.js'
import { Contender } from './contention.js'
import { GuardDetector } from './guard-detector.js'

/** An insert that loses a race leaves a row. Several processes' inserts can also fail each other, but not this often. */
const MAX_LOST_INSERTS = 8

/** One call of `DocumentBackend.update()`. */
export interface UpdateJob {
  readonly key: string
  readonly apply: Apply<unknown>
  readonly operations: OperationBatch
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

export interface BatchEntry {
  readonly key: string
  readonly job: UpdateJob
  /** The lock's queue is neither read nor written. */
  holdersOnly: boolean
  readonly guard: GuardDetector
  /** An earlier round has not settled the job. */
  isRetry?: true
  /** A write that was based on a known row has lost to another process. */
  hasLostWrite?: true
  /** How many consecutive inserts had no effect, although the row was missing before each of them. */
  lostInsertCount: number
  /** The next read must sample the server's clock. One that follows a lost round need not. */
  needsTime: boolean
  /** A read has been repeated for a newer sample. If that is needed again, other processes keep changing the row. */
  hasRereadClock?: true
  readonly contender: Contender
  /** When the first lease of the lock expires on the server's clock, as far as the last round knew. */
  leaseEndMs: number
  /** Why the current round did not settle the job, unless another process wrote first. */
  obstacle?: 'reservation refused' | 'guard' | 'clock' | undefined
  /** The job has been resolved or rejected, and must not be applied again. */
  isSettled: boolean
  /** The state that the last round read, and since when it is known. The cache may have evicted it. */
  lastRead?: { readonly document: LockDocument | undefined; readonly seenAtMs: number }
  /** What the last read found out about the waiters' connections. It is not cached, because no write verifies it. */
  checkedKeys?: string | null | undefined
  /** The outcome of the job depends on whether a waiter of another process is still connected. */
  needsCheckedKeys?: boolean
}

export function createEntry(job: UpdateJob): BatchEntry {
  return {
    key: job.key,
    job,
    holdersOnly: false,
    guard: new GuardDetector(),
    lostInsertCount: 0,
    needsTime: true,
    contender: new Contender(systemClock.now()),
    leaseEndMs: Number.POSITIVE_INFINITY,
    isSettled: false,
  }
}

export function resolveEntry(entry: BatchEntry, result: unknown): void {
  entry.isSettled = true
  entry.job.resolve(result)
}

export function rejectEntry(entry: BatchEntry, error: unknown): void {
  entry.isSettled = true
  entry.job.reject(error)
}

/** After two lost inserts, the row is probably still missing, and a missing row cannot be reserved. */
export function shouldReserve({ contender, lostInsertCount }: BatchEntry): boolean {
  return contender.shouldReserve && lostInsertCount < 2
}

/** Records a round that did not settle the entry, and rejects it if that was its last. */
export function recordRound(entry: BatchEntry, startedMs: number): void {
  const { contender, obstacle } = entry
  const nowMs = systemClock.now()
  entry.isRetry = true
  entry.obstacle = undefined

  if (obstacle === 'clock') entry.hasRereadClock = true
  // Losses lead to a reservation. That would save neither the round that samples the clock nor the two that detect a guarding transaction.
  const isLoss = obstacle !== 'clock' && obstacle !== 'guard'
  if (isLoss) contender.recordLoss(nowMs, nowMs - startedMs, obstacle === 'reservation refused')
  const failure = entry.lostInsertCount < MAX_LOST_INSERTS ? contender.getFailure(nowMs) : createLostInsertFailure()
  if (failure !== undefined) rejectEntry(entry, failure)
}

function createLostInsertFailure(): StoreFailure {
  const cause = 'The table or collection probably has another unique index, a trigger, or a collation that equates the name with another'
  return new StoreFailure('refused', `the database does not store the lock's record. ${cause}. Use a table or collection with a new name`)
}
