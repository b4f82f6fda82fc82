/**
 * Monotonic time that includes system suspends. Linux's monotonic clock stops during a suspend, so an expired lease would appear valid
 * after resume. The wall clock keeps running, and every reading compares the two, at negligible cost. They diverge in three cases:
 *
 * - The system was suspended. The uptime shows for how long, and that duration is added to the time.
 * - A virtual machine was paused with all its clocks, and its wall clock was corrected afterwards.
 * - The wall clock was set, and no time was missed.
 *
 * No clock can distinguish the last two cases. Nothing is added for them: `missedMs` reports how much time may have been missed, and
 * holders then verify their leases with the store.
 */

import { uptimeResolutionMs } from './native-timers.js'

/** The operating system's clocks. */
export interface ClockSources {
  /** Cannot be set, and may stop during a suspend. */
  monotonicMs(): number
  /** Can be set. */
  wallMs(): number
  /** Cannot be set, and includes suspends. NaN if unavailable, or if the monotonic clock includes them already. */
  uptimeMs(): number
}

/** Smaller differences may be caused by the delay between two readings. */
const TOLERANCE_MS = 50
/** If reading all clocks takes longer than this, they are read again. */
const MAX_READ_MS = 1
const MAX_READINGS = 10
/** Added to the duration of a suspend, because the uptime is rounded. */
const ROUNDING_MS = 10
/** How many gaps are recorded. Beyond that, the oldest are merged. */
const MAX_GAPS = 20

/** A period during which the monotonic clock was, or may have been, stopped. */
interface ClockGap {
  /** When the gap was detected. */
  readonly atMs: number
  /** The suspended time that was added to the clock. */
  readonly suspendedMs: number
  /** How much more time may have passed. */
  readonly uncertainMs: number
}

export class SuspendAwareTime {
  private readonly gaps: ClockGap[] = []
  private totalSuspendedMs = 0
  /** The wall clock minus the monotonic clock, at the last reading. */
  private wallOffsetMs: number
  /** The uptime minus the monotonic clock, at the last check for a gap. */
  private uptimeOffsetMs: number
  /** The finest resolution of any reading of the uptime. A single reading can be a whole second by chance. */
  private resolutionMs: number

  constructor(
    private readonly clocks: ClockSources,
    /** Called from within {@link now} when a gap is detected. */
    private readonly onGap: () => void,
  ) {
    const { wallOffsetMs, uptimeOffsetMs, resolutionMs } = readClocks(this.clocks)
    this.wallOffsetMs = wallOffsetMs
    this.uptimeOffsetMs = uptimeOffsetMs
    this.resolutionMs = resolutionMs
  }

  now(): number {
    const monotonicMs = this.clocks.monotonicMs()
    const wallOffsetMs = this.clocks.wallMs() - monotonicMs
    if (Math.abs(wallOffsetMs - this.wallOffsetMs) > TOLERANCE_MS) return this.catchUp()
    // Follow slow drift: the two clocks are adjusted independently.
    this.wallOffsetMs = wallOffsetMs
    return monotonicMs + this.totalSuspendedMs
  }

  /** Returns how much more time may have passed since `sinceMs` than {@link now} shows. @param includeSuspends for clocks that omit them */
  missedMs(sinceMs: number, includeSuspends = false): number {
    let sumMs = 0
    for (const { atMs, suspendedMs, uncertainMs } of this.gaps)
      if (atMs > sinceMs) sumMs += uncertainMs + (includeSuspends ? suspendedMs : 0)
    return sumMs
  }

  private catchUp(): number {
    const { monotonicMs, wallOffsetMs, uptimeOffsetMs, resolutionMs } = readClocks(this.clocks)
    this.resolutionMs = Math.min(this.resolutionMs, resolutionMs)
    const [byWallMs, byUptimeMs] = [wallOffsetMs - this.wallOffsetMs, uptimeOffsetMs - this.uptimeOffsetMs]
    // The uptime shows whether the system was suspended. If the wall clock agrees, it gives the more precise duration.
    const missedMs = Math.abs(byWallMs - byUptimeMs) <= this.resolutionMs ? byWallMs : byUptimeMs
    const suspendedMs = byUptimeMs > Math.max(TOLERANCE_MS, this.resolutionMs) ? missedMs + ROUNDING_MS : 0
    const steppedMs = byWallMs - suspendedMs
    const uncertainMs = steppedMs > TOLERANCE_MS ? steppedMs : 0
    this.wallOffsetMs = wallOffsetMs
    this.uptimeOffsetMs = uptimeOffsetMs
    this.totalSuspendedMs += suspendedMs
    const atMs = monotonicMs + this.totalSuspendedMs
    if (suspendedMs + uncertainMs > 0) {
      this.recordGap({ atMs, suspendedMs, uncertainMs })
      this.onGap()
    }
    return atMs
  }

  private recordGap(gap: ClockGap): void {
    this.gaps.push(gap)
    if (this.gaps.length <= MAX_GAPS) return
    const [first, second] = this.gaps.splice(0, 2) as [ClockGap, ClockGap]
    const suspendedMs = first.suspendedMs + second.suspendedMs
    this.gaps.unshift({ atMs: second.atMs, suspendedMs, uncertainMs: first.uncertainMs + second.uncertainMs })
  }
}

/** A simultaneous reading of all clocks. */
export interface ClockReading {
  readonly monotonicMs: number
  /** The wall clock minus the monotonic clock. */
  readonly wallOffsetMs: number
  /** The uptime minus the monotonic clock. */
  readonly uptimeOffsetMs: number
  /** The resolution of the uptime. */
  readonly resolutionMs: number
}

/** Reads all clocks at once, and retries if the process was preempted between the readings. */
export function readClocks(clocks: ClockSources): ClockReading {
  for (let readings = 1; ; readings++) {
    const monotonicMs = clocks.monotonicMs()
    const wallOffsetMs = clocks.wallMs() - monotonicMs
    const uptimeMs = clocks.uptimeMs()
    if (clocks.monotonicMs() - monotonicMs < MAX_READ_MS || readings === MAX_READINGS) {
      return { monotonicMs, wallOffsetMs, uptimeOffsetMs: uptimeMs - monotonicMs, resolutionMs: uptimeResolutionMs(uptimeMs) }
    }
  }
}
