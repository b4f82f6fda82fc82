/**
 * Keeps local handoffs (passing a lock to the next waiter in this process, without the store) from starving the event loop. They could
 * continue indefinitely within one tick, blocking timers and I/O, so after a few handoffs the rest are deferred to the next tick.
 */

import { keepInTick } from '../util/async/yielding.js'
import type { Clock } from '../util/time/clock.js'
import { nextTick, setImmediate } from '../util/time/native-timers.js'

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

  constructor(private readonly clock?: Clock) {}

  /** Runs a step now, or in the next tick if this tick's budget is used up. */
  runOrDefer(nowMs: number, step: () => void): void {
    if (this.stepCount === 0) {
      this.startedAtMs = nowMs
      setImmediate(this.onNextTick)
    }
    this.stepCount += 1
    const staysInTick = keepInTick(this.clock)
    const isWithinBudget = this.stepCount <= MAX_STEPS_PER_TICK && nowMs - this.startedAtMs < MAX_TICK_MS
    if (isWithinBudget) return step()

    this.deferred.push(step)
    // Under a test's fake timers, time would advance during the many ticks of a long queue. The deferred steps then run in this tick, but
    // after all microtasks, which keeps the order of callbacks.
    if (staysInTick && this.stepCount === MAX_STEPS_PER_TICK + 1) void Promise.resolve().then(() => nextTick(this.onNextTick))
  }

  /** Runs the deferred steps now. */
  flush(): void {
    const steps = this.deferred
    this.deferred = []
    for (const step of steps) step()
  }
}
