/**
 * Lets other work of the process go on. A lock could be handed off from claim to claim for ever, within one turn of the event loop: no
 * timer would fire, and no message would be read. So after a few steps the rest waits for the next turn.
 */

import { setImmediate } from '../util/time/native-timers.js'

const MOST_STEPS = 32
const LONGEST_MS = 1

export class HandoffThrottle {
  private steps = 0
  private sinceMs = 0
  private later: (() => void)[] = []
  private readonly renew = () => {
    this.steps = 0
    this.flush()
  }

  /** Takes a step now, or in the next turn if this one has had enough. */
  runOrDefer(nowMs: number, step: () => void): void {
    if (this.steps === 0) {
      this.sinceMs = nowMs
      setImmediate(this.renew)
    }
    this.steps += 1
    if (this.steps <= MOST_STEPS && nowMs - this.sinceMs < LONGEST_MS) step()
    else this.later.push(step)
  }

  /** Takes now all steps that wait for the next turn. */
  flush(): void {
    const due = this.later
    this.later = []
    for (const step of due) step()
  }
}
