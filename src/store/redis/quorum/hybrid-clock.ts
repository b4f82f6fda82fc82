/**
 * Makes the times that requests propose to all servers, for tickets and tokens, in µs. They always grow, stay close to the real time, and
 * are larger than every token that was seen here. This is a hybrid of a clock and a counter (Kulkarni et al., "Logical Physical Clocks",
 * 2014).
 */

import { monotonicMs, wallMs } from '../../../util/time/native-timers.js'
import { toTokenTimeUs } from '../../token-time.js'

export class HybridClock {
  private last = 0

  constructor(private readonly wallMs: () => number = fineWallMs) {}

  next(): number {
    this.last = Math.max(this.last + 1, toTokenTimeUs(this.wallMs()))
    return this.last
  }

  /** From now on, all times are larger than this one. */
  observe(us: number): void {
    this.last = Math.max(this.last, us)
  }
}

/** If the finer clock is further than this from the wall clock, it is set again. */
const TOLERANCE_MS = 2
let anchorMs = wallMs() - monotonicMs()

/** The wall clock, but with fractions of a millisecond, so that claims within one millisecond have an order. All locksmiths of a process share it. */
function fineWallMs(): number {
  const nowMs = wallMs()
  const sinceMs = monotonicMs()
  if (Math.abs(anchorMs + sinceMs - nowMs) > TOLERANCE_MS) anchorMs = nowMs - sinceMs
  return anchorMs + sinceMs
}
