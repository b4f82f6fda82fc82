/** Changes that wait because another process is changing the file. */

import { pause } from '../../util/bounded.js'
import { machineClock } from '../../util/clock.js'
import { anchor } from '../../util/keep-alive.js'
import type { StoreFailure } from '../store.js'
import { BUSY } from './lock-file.js'

/** When a waiting change fails. A change takes some tens of microseconds, so after this time a process has stopped in the middle of one. */
const PATIENCE_MS = 2_000
/** The longest pause between two attempts. */
const PAUSE_MS = 2

/** After this time {@link Line.problem} says why changes wait. */
const LONG_MS = 200

interface Standing {
  readonly sinceMs: number
  /** Returns false if it has to be tried again. */
  attempt(): boolean
  giveUp(): void
}

/** They are made in the order in which they were asked for, so that a release never comes after the next claim. */
export class Line {
  private readonly standing: Standing[] = []

  constructor(private readonly tooLong: () => StoreFailure) {}

  get isEmpty(): boolean {
    return this.standing.length === 0
  }

  /** Why no change can be made. Undefined: they can. */
  get problem(): StoreFailure | undefined {
    const [first] = this.standing
    return first !== undefined && machineClock.now() - first.sinceMs > LONG_MS ? this.tooLong() : undefined
  }

  /** Resolves to what `attempt` returns, as soon as that is not {@link BUSY}. */
  stand<Result>(attempt: () => Result | typeof BUSY): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.standing.push({
        sinceMs: machineClock.now(),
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
        giveUp: () => reject(this.tooLong()),
      })
      if (this.standing.length === 1) void this.moveOn()
    })
  }

  private async moveOn(): Promise<void> {
    // The caller awaits the change, and maybe nothing else keeps the process alive.
    const stay = anchor()
    stay(true)
    while (this.standing.length > 0) {
      await pause(machineClock, 1 + PAUSE_MS * Math.random())
      while (this.standing[0]?.attempt()) this.standing.shift()
      const lateMs = machineClock.now() - PATIENCE_MS
      while (this.standing[0] !== undefined && this.standing[0].sinceMs <= lateMs) this.standing.shift()?.giveUp()
    }
    stay(false)
  }
}
