/** Estimates a server's clock. Each reply carries a server time from some point during the round trip. */

import { systemClock } from '../../util/time/clock.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../rules/lock-state-machine.js'

/** The assumed maximum drift between the two clocks: 1%. */
const DRIFT = 0.01

export class ServerClock {
  /** The lower and upper bound of the server's time minus the local time. */
  private minOffsetMs = 0
  private maxOffsetMs = 0
  /**
   * The same bounds, narrowed by earlier samples, because a reply that was processed late says little about the current time. They are
   * wrong if the server's clock was set in between, so they never decide whether a lease has expired.
   */
  private narrowMinOffsetMs = 0
  private narrowMaxOffsetMs = 0
  private sampledAtMs = Number.NEGATIVE_INFINITY
  private isValid = false

  /** @param maxSampleAgeMs how long a sample remains usable */
  constructor(private readonly maxSampleAgeMs: number) {}

  get isSynchronized(): boolean {
    return this.isValid && systemClock.now() - this.sampledAtMs < this.maxSampleAgeMs
  }

  /** Whether {@link estimate} lags by less than {@link CLOCK_LAG_TOLERANCE_MS}. */
  get isPrecise(): boolean {
    return this.narrowMaxOffsetMs - this.narrowMinOffsetMs < CLOCK_LAG_TOLERANCE_MS
  }

  /** Requires a new sample. The last one still applies to the rows that were read with it. */
  invalidate(): void {
    this.isValid = false
  }

  recordSample(timeMs: number, sentMs: number): void {
    const nowMs = systemClock.now()
    this.minOffsetMs = timeMs - nowMs
    this.maxOffsetMs = timeMs - sentMs
    const driftMs = DRIFT * (nowMs - this.sampledAtMs)
    const minMs = Math.max(this.minOffsetMs, this.narrowMinOffsetMs - driftMs)
    const maxMs = Math.min(this.maxOffsetMs, this.narrowMaxOffsetMs + driftMs)
    const isConsistent = this.isValid && minMs <= maxMs
    this.narrowMinOffsetMs = isConsistent ? minMs : this.minOffsetMs
    this.narrowMaxOffsetMs = isConsistent ? maxMs : this.maxOffsetMs
    this.sampledAtMs = nowMs
    this.isValid = true
  }

  /** Returns a lower bound of the server's current time. */
  now(): number {
    const nowMs = systemClock.now()
    return nowMs + this.minOffsetMs - DRIFT * (nowMs - this.sampledAtMs)
  }

  /** Lags less than {@link now}, but may be ahead of the server's time. */
  estimate(): number {
    return systemClock.now() + this.narrowMinOffsetMs
  }

  /** Returns the maximum by which a result of {@link now} or {@link estimate} lags behind the server. */
  getMaxLagMs(timeMs: number): number {
    return systemClock.now() + this.narrowMaxOffsetMs - timeMs
  }

  /** Converts a server time from the latest reply to the local clock. The result may be slightly early, but never late. */
  toLocalTime(timeMs: number): number {
    return timeMs - this.maxOffsetMs
  }
}
