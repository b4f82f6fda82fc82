/** Clocks: monotonic, in milliseconds, with timers that never keep the process alive. */

import { runOutsideContext } from '../async/context.js'
import { CompactingSet } from '../collections/compacting-map.js'
import * as node from './native-timers.js'
import { SuspendAwareTime } from './suspend-aware-time.js'

/** A timer of a {@link Clock}. */
export interface Timer {
  /** Stops the timer. May always be called. */
  cancel(): void
}

/** Monotonic time, with timers. Tests pass one that they move by hand. */
export interface Clock {
  /** Milliseconds since some fixed moment, with fractions. Never goes back. */
  now(): number
  /**
   * Calls `fire` once, `delayMs` from now or a little later. Any delay is possible.
   *
   * @param early fire as soon as this clock may have missed time, too
   */
  after(delayMs: number, fire: () => void, early?: boolean): Timer
  /**
   * How many more ms may have passed since `sinceMs` than this clock shows, because it stood still, as in a virtual machine that was
   * paused. Absent: it never stands still.
   */
  missedMs?(sinceMs: number): number
  /** The last known turn of the event loop before `dueMs`. Undefined: none is known. */
  turnBefore?(dueMs: number): EventLoopSample | undefined
}

/** A turn of the event loop. */
export interface EventLoopSample {
  readonly atMs: number
  /** How much CPU time this process has used since, in ms. */
  readonly computedMs: number
}

/** See {@link Clock.missedMs}. */
export function missedMs(clock: Clock, sinceMs: number): number {
  return clock.missedMs?.(sinceMs) ?? 0
}

/** A timer that fires this late shows that the event loop was blocked, so that replies may have arrived and not been read yet. */
export const STALL_THRESHOLD_MS = 20

/** The longest delay of Node's timers. With a longer one they fire at once. */
const LONGEST_TIMEOUT_MS = 2 ** 31 - 1

interface Timers {
  readonly setTimeout: (fire: () => void, delayMs: number) => unknown
  readonly clearTimeout: (handle: never) => void
}

const nodeTimers: Timers = { setTimeout: node.setTimeout, clearTimeout: node.clearTimeout }

class NodeTimer implements Timer {
  private timers: Timers
  private handle: unknown

  constructor(
    private readonly clock: NodeClock,
    private readonly dueMs: number,
    delayMs: number,
    private readonly fire: () => void,
    private readonly early: boolean,
  ) {
    this.timers = clock.timers
    this.arm(delayMs)
  }

  cancel(): void {
    this.clock.pending.delete(this)
    this.timers.clearTimeout(this.handle as never)
  }

  /** Sets the timer anew, because the clock has other timers now, or has missed time. */
  rearm(): void {
    this.timers.clearTimeout(this.handle as never)
    this.timers = this.clock.timers
    this.arm(this.early ? 0 : this.dueMs - this.clock.now())
  }

  private arm(delayMs: number): void {
    const stepMs = Math.min(Math.max(0, Math.ceil(delayMs)), LONGEST_TIMEOUT_MS)
    const ring = (): void => {
      if (stepMs === LONGEST_TIMEOUT_MS) return this.arm(delayMs - stepMs)
      this.clock.pending.delete(this)
      this.fire()
    }
    // The timer may serve many claims, so it must not run in the async context of the first.
    this.handle = runOutsideContext(() => this.timers.setTimeout(ring, stepMs))
    // A held lock must not keep the process alive. Timers of a browser environment have no unref().
    ;(this.handle as { unref?(): unknown }).unref?.()
  }
}

abstract class NodeClock implements Clock {
  readonly pending = new CompactingSet<NodeTimer>()
  abstract readonly timers: Timers

  abstract now(): number

  after(delayMs: number, fire: () => void, early = false): Timer {
    const timer = new NodeTimer(this, this.now() + delayMs, delayMs, fire, early)
    this.pending.add(timer)
    return timer
  }

  rearm(): void {
    for (const timer of this.pending.values()) timer.rearm()
  }
}

/** How often the clocks are compared while a timer is pending. After the machine has slept, timers would be late by the time of its sleep. */
const LOOK_EVERY_MS = 1_000

/** The uptime, on the system whose monotonic clock stops during sleep. */
function sleepingUptimeMs(): number {
  return process.platform === 'linux' ? node.uptimeMs() : Number.NaN
}

class SystemClock extends NodeClock {
  readonly timers: Timers = nodeTimers
  private readonly time = new SuspendAwareTime({ monotonicMs: node.monotonicMs, wallMs: node.wallMs, uptimeMs: sleepingUptimeMs }, () => {
    this.rearm()
    storeClock.rearm()
    hrtimeClock.rearm()
  })
  private looking: ReturnType<typeof node.setInterval> | undefined
  /** The last two. If the event loop was blocked, the latest may be after that, and the one before it is needed. */
  private turns: readonly { readonly atMs: number; readonly cpuMs: number }[] = []

  now(): number {
    return this.time.now()
  }

  missedMs(sinceMs: number): number {
    return this.time.missedMs(sinceMs)
  }

  /** {@link Clock.missedMs} for a clock that does not count sleep. */
  missedMsFor(clock: Clock, sinceMs: number): number {
    return this.time.missedMs(this.now() - (clock.now() - sinceMs), true)
  }

  override after(delayMs: number, fire: () => void, early?: boolean): Timer {
    if (this.looking === undefined) {
      this.looking = runOutsideContext(() => node.setInterval(() => this.look(), LOOK_EVERY_MS).unref())
      this.noteTurn()
    }
    return super.after(delayMs, fire, early)
  }

  turnBefore(dueMs: number): EventLoopSample | undefined {
    const turn = this.turns.findLast(({ atMs }) => atMs <= dueMs)
    return turn && { atMs: turn.atMs, computedMs: node.cpuMs() - turn.cpuMs }
  }

  private noteTurn(): void {
    this.turns = [...this.turns.slice(-1), { atMs: this.now(), cpuMs: node.cpuMs() }]
  }

  private look(): void {
    this.noteTurn()
    if (this.pending.size > 0) return
    node.clearInterval(this.looking)
    this.looking = undefined
  }
}

class ProcessClock extends NodeClock {
  timers: Timers = nodeTimers
  /** The global `setTimeout` when this was loaded; it may be a browser environment's. If there is another one later, a test has put it there. */
  private readonly usual = node.unwrapFake('setTimeout', globalThis.setTimeout)
  private seen = this.usual

  now(): number {
    const { setTimeout, performance } = globalThis
    if (setTimeout !== this.seen) this.changeTimers(setTimeout)
    return performance.now()
  }

  /** Moves pending timers to the new functions, because the old ones may never fire now. */
  private changeTimers(setTimeout: typeof globalThis.setTimeout): void {
    this.seen = setTimeout
    this.timers = setTimeout === this.usual ? nodeTimers : { setTimeout, clearTimeout: globalThis.clearTimeout }
    this.rearm()
  }
}

/** `performance.now()`, and how much of the machine's sleep it has missed. */
class StoreClock extends ProcessClock {
  missedMs(sinceMs: number): number {
    return systemClock.missedMsFor(this, sinceMs)
  }
}

class MachineClock extends NodeClock {
  readonly timers: Timers = nodeTimers

  now(): number {
    return node.hrtimeMs()
  }

  missedMs(sinceMs: number): number {
    return systemClock.missedMsFor(this, sinceMs)
  }
}

/**
 * For the SQLite store. It reports sleep as missed time and does not count it: tokens of local handoffs are derived from this clock, and
 * must not get ahead of the store's time.
 */
export const hrtimeClock: Clock & { rearm(): void } = new MachineClock()

/** For everything that waits for a server: real time, which neither a change of the date nor fake timers affect. */
export const systemClock = new SystemClock()

/** For stores without a clock of their own: `performance.now()`, which a test's fake timers move. */
export const storeClock: Clock & { rearm(): void } = new StoreClock()

/** For locks in memory: as {@link storeClock}, but time in which the machine sleeps never counts, because no other process is concerned. */
export const memoryClock: Clock = new ProcessClock()
