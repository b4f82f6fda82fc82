/** Estimates the server's clock. Each answer has the server's time at some moment between the request and its arrival. */

import { systemClock } from '../../util/time/clock.js'

/** How much faster one clock may run than another: 1 %. */
const DRIFT = 0.01
/** For how long an answer counts. */
const FRESH_MS = 10_000

export class ServerClock {
  /** How far the server's clock is ahead of ours, at least and at most. */
  private leastMs = 0
  private mostMs = 0
  private heardAtMs = Number.NEGATIVE_INFINITY

  get isSynchronized(): boolean {
    return systemClock.now() - this.heardAtMs < FRESH_MS
  }

  recordSample(timeMs: number, sentMs: number): void {
    this.heardAtMs = systemClock.now()
    this.leastMs = timeMs - this.heardAtMs
    this.mostMs = timeMs - sentMs
  }

  /** The server's time, or a little earlier; never later. */
  now(): number {
    const nowMs = systemClock.now()
    return nowMs + this.leastMs - DRIFT * (nowMs - this.heardAtMs)
  }

  /** How far {@link now} may be behind, at most. */
  get maxLagMs(): number {
    return this.mostMs - this.leastMs + DRIFT * (systemClock.now() - this.heardAtMs)
  }

  /** Converts a time in the latest answer to our clock: the same moment, or a little earlier. */
  toLocalTime(timeMs: number): number {
    return timeMs - this.mostMs
  }
}
