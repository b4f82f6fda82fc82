/**
 * Bounds a server's clock. Each reply carries a server time from some point during the round trip, so the time is known only as an interval.
 *
 * An update takes one interval, and uses no other for its decisions or its reply. What has expired is decided by the earliest time. What
 * begins now, whether the clock was set back, and when a lease ends on the local clock are decided by the latest time.
 */

import { systemClock } from '../../../util/time/clock.js'
import { DRIFT } from '../../../util/time/lease-timing.js'
import type { DriftFreeOffsets, TimeInterval } from '../documents/backend.js'
import { CLOCK_LAG_TOLERANCE_MS } from '../rules/lock-state-machine.js'

export class ServerClock {
  /** When the request for the last sample was sent. */
  requestedAtMs = Number.NEGATIVE_INFINITY
  private sampledAtMs = Number.NEGATIVE_INFINITY
  /** The lower bound of the server's time minus the local time. It uses only the last sample, because the clock may have been set back. */
  private minOffsetMs = 0
  /** The upper bound. It is narrowed by earlier samples, which remain true when the clock is set back. */
  private maxOffsetMs = 0
  /** The lower bound if the clock has not been set back. */
  private likelyOffsetMs = 0
  private driftFreeOffsets: DriftFreeOffsets | undefined
  private isValid = false

  /** @param maxSampleAgeMs how long a sample remains usable */
  constructor(private readonly maxSampleAgeMs: number) {}

  get isSynchronized(): boolean {
    return this.isValid && systemClock.now() - this.sampledAtMs < this.maxSampleAgeMs
  }

  /** Whether {@link estimate} lags by less than {@link CLOCK_LAG_TOLERANCE_MS}. */
  get isPrecise(): boolean {
    return this.maxOffsetMs - this.likelyOffsetMs < CLOCK_LAG_TOLERANCE_MS
  }

  /** Whether the local clock may have stood still since the last sample. There is no upper bound then. */
  get hasGap(): boolean {
    return systemClock.missedMs(this.requestedAtMs) > 0
  }

  /** Requires a new sample. The last one still applies to the rows that were read with it. */
  invalidate(): void {
    this.isValid = false
  }

  /** @param resolutionMs by how much the server may have truncated its time */
  recordSample(timeMs: number, sentMs: number, resolutionMs = 0): void {
    const nowMs = systemClock.now()
    const driftMs = DRIFT * (nowMs - this.sampledAtMs)
    const minMs = timeMs - nowMs
    const driftFreeMaxMs = timeMs + resolutionMs - sentMs
    const maxMs = driftFreeMaxMs + DRIFT * (nowMs - sentMs)

    // The previous bounds, widened by the drift since, narrow those of this sample. If the two do not overlap, the clock has been set.
    const narrowMinMs = Math.max(minMs, this.likelyOffsetMs - driftMs)
    const narrowMaxMs = Math.min(maxMs, this.maxOffsetMs + driftMs)
    const isConsistent = this.isValid && !this.hasGap && narrowMinMs <= narrowMaxMs
    const narrowDriftFreeMs = Math.max(minMs, Math.min(driftFreeMaxMs, this.driftFreeOffsets?.narrowedMs ?? driftFreeMaxMs))

    this.minOffsetMs = minMs
    this.likelyOffsetMs = isConsistent ? narrowMinMs : minMs
    this.maxOffsetMs = isConsistent ? narrowMaxMs : maxMs
    this.driftFreeOffsets = { sentAtMs: sentMs, lastMs: driftFreeMaxMs, narrowedMs: isConsistent ? narrowDriftFreeMs : driftFreeMaxMs }
    this.requestedAtMs = sentMs
    this.sampledAtMs = nowMs
    this.isValid = true
  }

  now(): TimeInterval {
    const localMs = systemClock.now()
    const driftMs = DRIFT * (localMs - this.sampledAtMs)
    return {
      localMs,
      earliestMs: localMs + this.minOffsetMs - driftMs,
      latestMs: localMs + this.maxOffsetMs + driftMs,
      driftFreeOffsets: this.driftFreeOffsets,
    }
  }

  /** For tokens and reservations. It lags less than the earliest time, but may be ahead of the server, so it never ends a lease. */
  estimate(): number {
    return systemClock.now() + this.likelyOffsetMs
  }
}
