/**
 * Generates the timestamps in µs that requests propose to all quorum nodes for tickets and tokens. They increase strictly, stay close to
 * the wall clock, and exceed every token observed here: a hybrid logical clock (Kulkarni et al., "Logical Physical Clocks", 2014).
 */

import { monotonicMs, wallMs } from '../../../util/time/native-timers.js'
import { toTokenTimeUs } from '../../token-time.js'

export class HybridClock {
  private lastUs = 0

  constructor(private readonly wallMs: () => number = highResolutionWallMs) {}

  next(): number {
    this.lastUs = Math.max(this.lastUs + 1, toTokenTimeUs(this.wallMs()))
    return this.lastUs
  }

  /** Makes all later timestamps exceed `us`. */
  observe(us: number): void {
    this.lastUs = Math.max(this.lastUs, us)
  }
}

/** The high-resolution clock is resynchronized when it differs from the wall clock by more than this. */
const TOLERANCE_MS = 2
let originMs = wallMs() - monotonicMs()

/** The wall clock with sub-millisecond resolution, so that claims within one millisecond are ordered. Shared by the whole process. */
function highResolutionWallMs(): number {
  const nowMs = wallMs()
  const elapsedMs = monotonicMs()
  if (Math.abs(originMs + elapsedMs - nowMs) > TOLERANCE_MS) originMs = nowMs - elapsedMs
  return originMs + elapsedMs
}
