/**
 * Keeps local handoffs (passing a lock to the next waiter in this process, without the store) from starving the event loop. They could
 * continue indefinitely within one tick, blocking timers and I/O, so after a few handoffs the rest are deferred to the next tick.
 */

import { setImmediate } from '../util/time/native-timers.js'

const MAX_STEPS_PER_TICK = 32
const MAX_TICK_MS = 1

export class HandoffThrottle {
  private stepCount = 0
  private startedAtMs = 0
  private deferred: (() => void)[] = []
  private readonly onNextTick = () => {
    this.stepCount = 0
    this.flush()
  }

  /** Runs a step now, or in the next tick if this tick's budget is used up. */
  runOrDefer(nowMs: number, step: () => void): void {
    if (this.stepCount === 0) {
      this.startedAtMs = nowMs
      setImmediate(this.onNextTick)
    }
    this.stepCount += 1
    if (this.stepCount <= MAX_STEPS_PER_TICK && nowMs - this.startedAtMs < MAX_TICK_MS) step()
    else this.deferred.push(step)
  }

  flush(): void {
    const steps = this.deferred
    this.deferred = []
    for (const step of steps) step()
  }
}
