/**
 * Monotonic time that also counts the machine's sleep. Linux' monotonic clock stands still during sleep, so that a lease would seem valid
 * after it. The wall clock goes on, and each reading of the time compares the two, which costs next to nothing. There are three reasons for
 * a difference:
 *
 * - The machine slept. The uptime shows for how long, and that is added to the time.
 * - A virtual machine was paused with all its clocks, and its wall clock was set afterwards.
 * - Somebody has set the wall clock, and no time was missed.
 *
 * No clock can tell the last two apart. So nothing is added, and `missedMs` says how much time may have been missed. Holders then ask the
 * server.
 */

import { uptimeResolutionMs } from './native-timers.js'

/** The clocks of a machine. */
export interface ClockSources {
  /** Can't be set, and may stand still during sleep. */
  monotonicMs(): number
  /** Can be set. */
  wallMs(): number
  /** Can't be set, and goes on during sleep. NaN: there is no such clock, or the monotonic one is like this. */
  uptimeMs(): number
}

/** Smaller differences may come from the time between two readings. */
const TOLERANCE_MS = 50
/** If reading all clocks took longer than this, they are read again. */
const ONE_MOMENT_MS = 1
const MOST_READINGS = 10
/** Added to a sleep, because the uptime is rounded. */
const ROUNDING_MS = 10
/** How many gaps are kept. Older ones are added up. */
const MOST_GAPS = 20

/** A time in which clocks stood still. */
interface ClockGap {
  /** When it was noticed. */
  readonly atMs: number
  /** The sleep that was added to the time. */
  readonly suspendedMs: number
  /** How much more time may have passed. */
  readonly uncertainMs: number
}

export class SuspendAwareTime {
  private readonly gaps: ClockGap[] = []
  private sleptMs = 0
  /** How far the wall clock was ahead of the monotonic one at the last reading. */
  private aheadMs: number
  /** How far the uptime was ahead of it when the last gap was looked for. */
  private asleepMs: number

  constructor(
    private readonly clocks: ClockSources,
    /** Called when time was missed, from within {@link now}. */
    private readonly missed: () => void,
  ) {
    const { wallOffsetMs: aheadMs, uptimeOffsetMs: asleepMs } = readClocks(this.clocks)
    this.aheadMs = aheadMs
    this.asleepMs = asleepMs
  }

  now(): number {
    const monotonicMs = this.clocks.monotonicMs()
    const aheadMs = this.clocks.wallMs() - monotonicMs
    if (Math.abs(aheadMs - this.aheadMs) > TOLERANCE_MS) return this.catchUp()
    // The clocks drift apart slowly, because each is adjusted in its own way.
    this.aheadMs = aheadMs
    return monotonicMs + this.sleptMs
  }

  /** How much more time may have passed since `sinceMs` than {@link now} shows. @param withSleep for a clock to which sleep is not added */
  missedMs(sinceMs: number, withSleep = false): number {
    let sumMs = 0
    for (const { atMs, suspendedMs: sleptMs, uncertainMs: doubtfulMs } of this.gaps)
      if (atMs > sinceMs) sumMs += doubtfulMs + (withSleep ? sleptMs : 0)
    return sumMs
  }

  private catchUp(): number {
    const { monotonicMs, wallOffsetMs: aheadMs, uptimeOffsetMs: asleepMs, resolutionMs } = readClocks(this.clocks)
    const [byWallMs, byUptimeMs] = [aheadMs - this.aheadMs, asleepMs - this.asleepMs]
    // The uptime shows whether the machine slept. If the wall clock agrees, it is the more precise measure of how long.
    const missedMs = Math.abs(byWallMs - byUptimeMs) <= resolutionMs ? byWallMs : byUptimeMs
    const sleptMs = byUptimeMs > Math.max(TOLERANCE_MS, resolutionMs) ? missedMs + ROUNDING_MS : 0
    const steppedMs = byWallMs - sleptMs
    const doubtfulMs = steppedMs > TOLERANCE_MS ? steppedMs : 0
    this.aheadMs = aheadMs
    this.asleepMs = asleepMs
    this.sleptMs += sleptMs
    const atMs = monotonicMs + this.sleptMs
    if (sleptMs + doubtfulMs > 0) {
      this.note({ atMs, suspendedMs: sleptMs, uncertainMs: doubtfulMs })
      this.missed()
    }
    return atMs
  }

  private note(gap: ClockGap): void {
    this.gaps.push(gap)
    if (this.gaps.length <= MOST_GAPS) return
    const [first, second] = this.gaps.splice(0, 2) as [ClockGap, ClockGap]
    const sleptMs = first.suspendedMs + second.suspendedMs
    this.gaps.unshift({ atMs: second.atMs, suspendedMs: sleptMs, uncertainMs: first.uncertainMs + second.uncertainMs })
  }
}

/** The clocks at one moment. */
export interface ClockReading {
  readonly monotonicMs: number
  /** The wall clock minus the monotonic clock. */
  readonly wallOffsetMs: number
  /** The uptime minus the monotonic clock. */
  readonly uptimeOffsetMs: number
  /** The precision of the uptime. */
  readonly resolutionMs: number
}

/** Reads all clocks at one moment, or again if the process was interrupted in between. */
export function readClocks(clocks: ClockSources): ClockReading {
  for (let readings = 1; ; readings++) {
    const monotonicMs = clocks.monotonicMs()
    const aheadMs = clocks.wallMs() - monotonicMs
    const uptimeMs = clocks.uptimeMs()
    if (clocks.monotonicMs() - monotonicMs < ONE_MOMENT_MS || readings === MOST_READINGS) {
      return { monotonicMs, wallOffsetMs: aheadMs, uptimeOffsetMs: uptimeMs - monotonicMs, resolutionMs: uptimeResolutionMs(uptimeMs) }
    }
  }
}
