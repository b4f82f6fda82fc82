/** Changes that wait because another process is changing the file. */

import { sleep } from '../../util/async/timeout.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { hrtimeClock } from '../../util/time/clock.js'
import type { StoreFailure } from '../store.js'
import { BUSY } from './lock-database.js'

/** When a waiting change fails. A change takes some tens of microseconds, so after this time a process has stopped in the middle of one. */
const PATIENCE_MS = 2_000
/** The longest pause between two attempts. */
const PAUSE_MS = 2

/** After this time {@link BusyRetryQueue.lastError} says why changes wait. */
const LONG_MS = 200

interface QueuedTransaction {
  readonly sinceMs: number
  /** Returns false if it has to be tried again. */
  attempt(): boolean
  abort(): void
}

/** They are made in the order in which they were asked for, so that a release never comes after the next claim. */
export class BusyRetryQueue {
  private readonly standing: QueuedTransaction[] = []

  constructor(private readonly tooLong: () => StoreFailure) {}

  get isEmpty(): boolean {
    return this.standing.length === 0
  }

  /** Why no change can be made. Undefined: they can. */
  get lastError(): StoreFailure | undefined {
    const [first] = this.standing
    return first !== undefined && hrtimeClock.now() - first.sinceMs > LONG_MS ? this.tooLong() : undefined
  }

  /** Resolves to what `attempt` returns, as soon as that is not {@link BUSY}. */
  enqueue<Result>(attempt: () => Result | typeof BUSY): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.standing.push({
        sinceMs: hrtimeClock.now(),
        attempt: () => {
          try {
            const done = attempt()
            if (done === BUSY) return false
            resolve(done as Result)
          } catch (error) {
            reject(error)
          }
          return true
        },
        abort: () => reject(this.tooLong()),
      })
      if (this.standing.length === 1) void this.moveOn()
    })
  }

  private async moveOn(): Promise<void> {
    // The caller awaits the change, and maybe nothing else keeps the process alive.
    const stay = createKeepAliveToggle()
    stay(true)
    while (this.standing.length > 0) {
      await sleep(hrtimeClock, 1 + PAUSE_MS * Math.random())
      while (this.standing[0]?.attempt()) this.standing.shift()
      const lateMs = hrtimeClock.now() - PATIENCE_MS
      while (this.standing[0] !== undefined && this.standing[0].sinceMs <= lateMs) this.standing.shift()?.abort()
    }
    stay(false)
  }
}
