/** A clock that stands still until a test moves it. */

import type { Clock, Timer } from '../memory.js'
import { setImmediate } from '../util/time/native-timers.js'

interface FakeTimer extends Timer {
  readonly dueMs: number
  fire(): void
}

/** A {@link Clock} that a test moves by {@link FakeClock.advance}. Timers fire only there, in the order of their time. */
export class FakeClock implements Clock {
  private readonly timers = new Set<FakeTimer>()

  constructor(
    /** The first time, in ms. Default 1,000,000, because with 0 a missing start value would not be noticed. */
    private nowMs = 1_000_000,
  ) {}

  /** How many timers are set. 0 means that nothing is waiting any more. */
  get pending(): number {
    return this.timers.size
  }

  now(): number {
    return this.nowMs
  }

  after(delayMs: number, fire: () => void): Timer {
    const timer: FakeTimer = { dueMs: this.nowMs + Math.max(0, delayMs), fire, cancel: () => void this.timers.delete(timer) }
    this.timers.add(timer)
    return timer
  }

  /**
   * Moves the clock. Each timer that comes due fires at its own time. Promises that depend on it settle before the next timer fires, so
   * timers that they set can fire too.
   */
  async advance(ms: number): Promise<void> {
    const untilMs = this.nowMs + ms
    await flushMicrotasks()
    for (let next = this.nextDue(untilMs); next; next = this.nextDue(untilMs)) {
      this.timers.delete(next)
      this.nowMs = Math.max(this.nowMs, next.dueMs)
      next.fire()
      await flushMicrotasks()
    }
    this.nowMs = untilMs
    await flushMicrotasks()
  }

  /** The next timer; if several are due at the same time, the one that was set first. */
  private nextDue(untilMs: number): FakeTimer | undefined {
    let next: FakeTimer | undefined
    for (const timer of this.timers) {
      if (timer.dueMs <= untilMs && (!next || timer.dueMs < next.dueMs)) next = timer
    }
    return next
  }
}

/** Resolves after all pending microtasks, and those that they cause. */
export function flushMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
