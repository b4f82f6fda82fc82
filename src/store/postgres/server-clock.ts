/** Estimates the PostgreSQL server's clock. Each reply carries a server time from some point during the round trip. */

import { systemClock } from '../../util/time/clock.js'

/** The server's time, in milliseconds since the Unix epoch. Unlike `extract()`, `date_part()` avoids the slow type `numeric`. */
export const SERVER_TIME_SQL = "(date_part('epoch', clock_timestamp()) * 1000)"

/** The assumed maximum drift between the two clocks: 1%. */
const DRIFT = 0.01
/** How long a sample remains usable. */
const MAX_SAMPLE_AGE_MS = 10_000

export class ServerClock {
  /** The lower and upper bound of the server's time minus the local time. */
  private minOffsetMs = 0
  private maxOffsetMs = 0
  private sampledAtMs = Number.NEGATIVE_INFINITY
  private isValid = false

  get isSynchronized(): boolean {
    return this.isValid && systemClock.now() - this.sampledAtMs < MAX_SAMPLE_AGE_MS
  }

  /** Requires a new sample. The last one still applies to the rows that were read with it. */
  invalidate(): void {
    this.isValid = false
  }

  recordSample(timeMs: number, sentMs: number): void {
    this.isValid = true
    this.sampledAtMs = systemClock.now()
    this.minOffsetMs = timeMs - this.sampledAtMs
    this.maxOffsetMs = timeMs - sentMs
  }

  /** Returns a lower bound of the server's current time. */
  now(): number {
    const nowMs = systemClock.now()
    return nowMs + this.minOffsetMs - DRIFT * (nowMs - this.sampledAtMs)
  }

  /** Like {@link now}, without the margin for drift. It lags by about one round trip at most, but may be ahead, so the server must check it. */
  estimate(): number {
    return systemClock.now() + this.minOffsetMs
  }

  /** The maximum by which {@link now} may lag behind the server. */
  get maxLagMs(): number {
    return this.maxOffsetMs - this.minOffsetMs + DRIFT * (systemClock.now() - this.sampledAtMs)
  }

  /** Converts a server time from the latest reply to the local clock. The result may be slightly early, but never late. */
  toLocalTime(timeMs: number): number {
    return timeMs - this.maxOffsetMs
  }
}
