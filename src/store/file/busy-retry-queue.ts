/** Retries SQLite transactions that found the database locked by another process, without blocking the event loop. */

import { sleep } from '../../util/async/timeout.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { hrtimeClock } from '../../util/time/clock.js'
import type { StoreFailure } from '../store.js'
import { BUSY } from './lock-database.js'

/** The timeout of a queued transaction. Transactions take tens of microseconds, so by then the lock's owner has stalled inside one. */
const TIMEOUT_MS = 2_000
/** The maximum random delay added to the 1 ms between attempts. */
const RETRY_JITTER_MS = 2

/** After this wait, {@link BusyRetryQueue.lastError} reports why transactions are blocked. */
const REPORT_AFTER_MS = 200

interface QueuedTransaction {
  readonly sinceMs: number
  /** Returns false if the transaction must be retried. */
  attempt(): boolean
  abort(): void
}

/** Transactions run in FIFO order, so that a later claim never overtakes a release. */
export class BusyRetryQueue {
  private readonly queue: QueuedTransaction[] = []

  constructor(private readonly createBlockedError: () => StoreFailure) {}

  get isEmpty(): boolean {
    return this.queue.length === 0
  }

  /** Why transactions are blocked, or undefined if they are not. */
  get lastError(): StoreFailure | undefined {
    const [first] = this.queue
    return first !== undefined && hrtimeClock.now() - first.sinceMs > REPORT_AFTER_MS ? this.createBlockedError() : undefined
  }

  /** Calls `attempt` until it returns something other than {@link BUSY}, and resolves to that value. */
  enqueue<Result>(attempt: () => Result | typeof BUSY): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.queue.push({
        sinceMs: hrtimeClock.now(),
        attempt: () => {
          try {
            const result = attempt()
            if (result === BUSY) return false
            resolve(result as Result)
          } catch (error) {
            reject(error)
          }
          return true
        },
        abort: () => reject(this.createBlockedError()),
      })
      if (this.queue.length === 1) void this.drain()
    })
  }

  private async drain(): Promise<void> {
    // The caller awaits the transaction, and nothing else may be keeping the process alive.
    const keepAlive = createKeepAliveToggle()
    keepAlive(true)
    while (this.queue.length > 0) {
      await sleep(hrtimeClock, 1 + RETRY_JITTER_MS * Math.random())
      while (this.queue[0]?.attempt()) this.queue.shift()
      const cutoffMs = hrtimeClock.now() - TIMEOUT_MS
      while (this.queue[0] !== undefined && this.queue[0].sinceMs <= cutoffMs) this.queue.shift()?.abort()
    }
    keepAlive(false)
  }
}
