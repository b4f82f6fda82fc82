/** Retries SQLite transactions that found the database locked by another process, without blocking the event loop. */

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { sleep } from '../../util/async/timeout.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { hrtimeClock } from '../../util/time/clock.js'
import type { StoreFailure } from '../store.js'
import { createDirectoryFailure } from './directory.js'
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

  constructor(private readonly dir: string) {}

  get isEmpty(): boolean {
    return this.queue.length === 0
  }

  /** Why transactions are blocked, or undefined if they are not. */
  get lastError(): StoreFailure | undefined {
    const [first] = this.queue
    return first !== undefined && hrtimeClock.now() - first.sinceMs > REPORT_AFTER_MS ? createBlockedError(this.dir) : undefined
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
        abort: () => reject(createBlockedError(this.dir)),
      })
      // The caller awaits the transaction, and nothing else may be keeping the process alive.
      if (this.queue.length === 1) void withProcessAlive(() => this.drain())
    })
  }

  private async drain(): Promise<void> {
    while (this.queue.length > 0) {
      await sleep(hrtimeClock, 1 + RETRY_JITTER_MS * Math.random())
      while (this.queue[0]?.attempt()) this.queue.shift()
      const cutoffMs = hrtimeClock.now() - TIMEOUT_MS
      while (this.queue[0] !== undefined && this.queue[0].sinceMs <= cutoffMs) this.queue.shift()?.abort()
    }
  }
}

/** Names the process that is stalled inside a write transaction and therefore blocks all others. */
function createBlockedError(dir: string): StoreFailure {
  const pid = ['locks.db-shm', 'locks.db'].map((file) => findWriterPid(join(dir, file))).find((writerPid) => writerPid !== undefined)
  const writer = pid === undefined ? 'another process' : `process ${pid}`
  const remedy = `If it is stopped, resume it${pid === undefined ? '' : ` (kill -CONT ${pid})`} or terminate it`
  return createDirectoryFailure('unreachable', dir, `${writer} is stalled in a write transaction and blocks all other writers. ${remedy}`)
}

/** Returns the pid of the process that holds a write lock on a file. Only Linux lists file locks. */
function findWriterPid(path: string): number | undefined {
  try {
    const { ino } = statSync(path)
    const lines = readFileSync('/proc/locks', 'utf8').split('\n')
    const line = lines.find((entry) => entry.includes(' WRITE ') && entry.includes(`:${ino} `))
    const pid = Number(/ WRITE +(\d+) /.exec(line ?? '')?.[1])
    return pid > 0 ? pid : undefined
  } catch {
    return undefined
  }
}
