/**
 * Schedules the work of a thread on one database. Concurrent work of a locksmith shares a transaction, because beginning and committing one
 * costs more than the work itself. While another process has locked the database, the work is retried without blocking the event loop.
 */

import { performance } from 'node:perf_hooks'
import { sleep } from '../../../util/async/timeout.js'
import { yieldToEventLoop } from '../../../util/async/yielding.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import type { Clock } from '../../../util/time/clock.js'
import type { StoreFailure } from '../../store.js'
import { createBlockedError, createOverloadedError, getLastWriteMs } from './blocking-writer.js'
import { BUSY } from './lock-database.js'

/** A transaction takes no more work after this time, because it blocks other processes and the event loop. */
const BATCH_MS = 3
/** How long work waits for a locked database in which nothing is committed. Transactions are short, so the lock's owner has stalled. */
const STALL_TIMEOUT_MS = 2_000
/** How long work waits for the database while other processes commit. */
const OVERLOAD_TIMEOUT_MS = 10_000
/** After a stall of this length, {@link TransactionQueue.lastError} reports why work is blocked. */
const REPORT_AFTER_MS = 200
/** The random part of the retry delay grows with the wait, within these limits. Many processes would otherwise do nothing but retry. */
const MIN_JITTER_MS = 2
const MAX_JITTER_MS = 100
/** A thread that has not committed yet holds no lock, and its attempts cost the most, so its delays are this much longer. */
const NEWCOMER_FACTOR = 5
/** Its limit rises only by this fraction of its wait, or the last processes of a small crowd would sleep while the database is idle. */
const NEWCOMER_GROWTH = 1 / 8
/**
 * A thread whose event loop was busy for this long between two retries gets far fewer of them than the processes that it competes with. It
 * makes up for that by busy-waiting for a fraction of that time.
 */
const SLOW_LOOP_MS = 20
const CATCH_UP_FRACTION = 0.1
const MAX_CATCH_UP_MS = 25

/** Runs `work` in a transaction, or returns {@link BUSY}. @param spin whether to busy-wait briefly for another transaction */
export type TryTransaction<Context> = (work: (context: Context) => void, spin: boolean) => unknown

interface Entry<Context> {
  readonly sinceMs: number
  readonly tryTransaction: TryTransaction<Context>
  work(context: Context): unknown
  resolve(result: unknown): void
  reject(error: unknown): void
}

interface Blocked {
  readonly sinceMs: number
  /** See {@link getLastWriteMs}. */
  readonly lastWriteMs: number | undefined
  /** Since when no other process has committed either. */
  readonly stalledSinceMs: number
}

/** Work runs in FIFO order, so that a later claim never overtakes a release. */
export class TransactionQueue<Context> {
  private readonly queue: Entry<Context>[] = []
  private isDraining = false
  private isExiting = false
  /** Set while every attempt finds the database locked. */
  private blocked: Blocked | undefined
  /** How many entries at the front shared a transaction that failed. Each now gets its own, and thus its own result or error. */
  private soloCount = 0
  /** The last argument of {@link retry}. */
  private previousActiveMs = 0
  private isNewcomer = true
  private committedAtMs: number | undefined
  /** Whether work has had to wait for another process since the queue was last empty. */
  isContended = false

  constructor(
    private readonly dir: string,
    private readonly clock: Clock,
    private readonly getActiveMs = getEventLoopActiveMs,
  ) {}

  /** Why work is blocked, or undefined if it is not. */
  get lastError(): StoreFailure | undefined {
    // The last attempt may be long ago, if the event loop was blocked.
    if (this.stalledMs > REPORT_AFTER_MS) this.observeWrites()
    return this.stalledMs > REPORT_AFTER_MS ? createBlockedError(this.dir) : undefined
  }

  /** When this thread last committed, or noticed while it was blocked that another process had. */
  get lastCommitAtMs(): number | undefined {
    if (this.blocked !== undefined) this.observeWrites()
    return this.committedAtMs
  }

  /**
   * Resolves to the result of `work` once it is committed. It runs synchronously if no other work is pending, and runs again if its
   * transaction is rolled back because of other work.
   *
   * @param tryTransaction identifies the connection: only consecutive work with the same function shares a transaction
   */
  run<Result>(tryTransaction: TryTransaction<Context>, work: (context: Context) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.queue.push({ sinceMs: this.clock.now(), tryTransaction, work, resolve, reject })
      if (!this.isDraining) void this.drain()
      else if (this.isExiting) this.flush()
    })
  }

  /** Runs all queued work synchronously, unless the database is locked. */
  flush(): void {
    do this.runBatch(true)
    while (this.queue.length > 0 && this.blocked === undefined)
  }

  /** Flushes now and after each later call of {@link run}, because nothing asynchronous runs anymore. */
  onProcessExit(): void {
    this.isExiting = true
    this.flush()
  }

  private get blockedMs(): number {
    return this.blocked === undefined ? 0 : this.clock.now() - this.blocked.sinceMs
  }

  private get stalledMs(): number {
    return this.blocked === undefined ? 0 : this.clock.now() - this.blocked.stalledSinceMs
  }

  private async drain(): Promise<void> {
    this.isDraining = true
    this.runBatch(true)
    // Collects concurrent work. This continues before the first caller does, so sequential work is never queued.
    await Promise.resolve()
    if (this.blocked === undefined) this.runBatch(true)
    while (this.queue.length > 0) {
      if (this.blocked === undefined) {
        await yieldToEventLoop()
        this.runBatch(true)
      } else {
        this.isContended = true
        const activeMs = this.getActiveMs()
        await this.waitToRetry()
        this.retry(this.getActiveMs() - activeMs)
      }
      if (this.stalledMs >= STALL_TIMEOUT_MS) this.rejectExpired(STALL_TIMEOUT_MS, createBlockedError)
      else if (this.blockedMs >= OVERLOAD_TIMEOUT_MS) this.rejectExpired(OVERLOAD_TIMEOUT_MS, createOverloadedError)
    }
    this.blocked = undefined
    this.isContended = false
    this.isDraining = false
  }

  /** @param activeMs how long the event loop has been busy since the last attempt */
  private retry(activeMs: number): void {
    this.runBatch(false)
    // A single long interval may only mean that the thread was starting, or was preempted.
    const isSlow = Math.min(activeMs, this.previousActiveMs) >= SLOW_LOOP_MS
    this.previousActiveMs = activeMs
    if (!isSlow || this.stalledMs > REPORT_AFTER_MS) return
    const untilMs = this.clock.now() + Math.min(activeMs * CATCH_UP_FRACTION, MAX_CATCH_UP_MS)
    while (this.blocked !== undefined && this.clock.now() < untilMs) this.runBatch(true)
  }

  /** Runs the work at the front of the queue in one transaction. */
  private runBatch(spin: boolean): void {
    const { queue, clock } = this
    if (queue[0] === undefined) return
    const { tryTransaction } = queue[0]
    const maxCount = this.soloCount > 0 ? 1 : queue.length
    const results: unknown[] = []
    let count = 0
    const runEntries = (context: Context): void => {
      const untilMs = maxCount > 1 ? clock.now() + BATCH_MS : 0
      do results.push(queue[count++]?.work(context))
      while (count < maxCount && queue[count]?.tryTransaction === tryTransaction && clock.now() < untilMs)
    }
    try {
      if (tryTransaction(runEntries, spin) === BUSY) return this.observeWrites()
      this.committedAtMs = clock.now()
      this.isNewcomer = false
      for (const result of results) this.dequeue()?.resolve(result)
    } catch (error) {
      if (count > 1) this.soloCount = count
      else this.dequeue()?.reject(error)
    }
    this.blocked = undefined
  }

  /** Records that the database is locked, and whether another process has committed since the last call. */
  private observeWrites(): void {
    const lastWriteMs = getLastWriteMs(this.dir)
    if (this.blocked !== undefined && this.blocked.lastWriteMs === lastWriteMs) return
    const nowMs = this.clock.now()
    if (this.blocked !== undefined) this.committedAtMs = nowMs
    this.blocked = { sinceMs: this.blocked?.sinceMs ?? nowMs, lastWriteMs, stalledSinceMs: nowMs }
  }

  private waitToRetry(): Promise<void> {
    const { blockedMs } = this
    const baseMs = Math.min(MIN_JITTER_MS + blockedMs / 2, MAX_JITTER_MS)
    const jitterMs = this.isNewcomer ? Math.min(baseMs * NEWCOMER_FACTOR, MAX_JITTER_MS + blockedMs * NEWCOMER_GROWTH) : baseMs
    // The caller awaits its work, and nothing else may be keeping the process alive.
    return withProcessAlive(() => sleep(this.clock, 1 + jitterMs * Math.random()))
  }

  private rejectExpired(timeoutMs: number, createError: (dir: string) => StoreFailure): void {
    const cutoffMs = this.clock.now() - timeoutMs
    let error: StoreFailure | undefined
    while (this.queue[0] !== undefined && this.queue[0].sinceMs <= cutoffMs) {
      error ??= createError(this.dir)
      this.dequeue()?.reject(error)
    }
  }

  private dequeue(): Entry<Context> | undefined {
    if (this.soloCount > 0) this.soloCount -= 1
    return this.queue.shift()
  }
}

/** Unlike the delay of a timer, this excludes the time for which an idle thread waits for a CPU. Busy-waiting would prolong that. */
function getEventLoopActiveMs(): number {
  try {
    return performance.eventLoopUtilization().active
  } catch {
    // The runtime does not implement it.
    return 0
  }
}
