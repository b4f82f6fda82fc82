/** Virtual time: a queue of events that run one at a time, in an order that only the seed decides. */

import { DeadlineHeap } from '../../../src/util/collections/deadline-heap.js'
import type { Dice } from './dice.js'
import type { SimulatedProcess } from './process.js'

/** The wall-clock time at which every simulation begins. */
export const EPOCH_MS = 1_800_000_000_000

/** Node.js drains the microtasks between two immediates, so one iteration of its event loop can run many events. */
const EVENTS_PER_ITERATION = 64
/** Far more than any seed needs. Only a busy loop reaches it. */
const MAX_EVENTS = 2_000_000

export interface ScheduledEvent {
  dueMs: number
  heapIndex: number
  /** Returns true if it has run code of a process, whose microtasks must run before the next event. */
  readonly run: () => unknown
}

export interface Period {
  readonly fromMs: number
  untilMs: number
}

export class World {
  /** The process whose turn it is. The package's clocks, timers and random numbers are those of this process. */
  static current: SimulatedProcess

  nowMs = 0
  /** A hash of the times of all events. Two runs with the same digest took the same course. */
  digest = 0
  /** Scales down the package's bounds on what is in flight. See `package.ts`. */
  boundDivisor = 1
  readonly trace: { atMs: number; source: string; text: string }[] = []
  /** Undefined unless the run is traced, so that `log?.()` does not build its message. It must not read a simulated clock. */
  readonly log: ((source: SimulatedProcess | string, text: string) => void) | undefined
  private readonly events = new DeadlineHeap<ScheduledEvent>()
  private eventCount = 0

  constructor(
    readonly dice: Dice,
    isTraced: boolean,
  ) {
    if (!isTraced) return
    this.log = (source, text) =>
      void this.trace.push(
        typeof source === 'string' ? { atMs: this.nowMs, source, text } : { atMs: source.nowMs, source: source.name, text },
      )
  }

  at(dueMs: number, run: () => unknown): ScheduledEvent {
    const event = { dueMs, heapIndex: -1, run }
    this.events.set(event, dueMs)
    return event
  }

  /** A bound stays at least 2, because some queues split theirs in half. */
  scaleBound(bound: number): number {
    return Math.max(2, Math.round(bound / this.boundDivisor))
  }

  cancel(event: ScheduledEvent): void {
    this.events.remove(event)
  }

  /** Runs events until `isDone()`, or until none is due by `limitMs`. Rejects if an event throws. */
  run(limitMs: number, isDone: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let isRunning = true
      let scheduled = 0
      const step = (): void => {
        if (!isRunning) return
        try {
          isRunning = !isDone() && this.runTurn(limitMs)
        } catch (error) {
          isRunning = false
          reject(error)
        }
        if (!isRunning) resolve()
        else if (--scheduled <= 0) for (; scheduled < EVENTS_PER_ITERATION; scheduled++) setImmediate(step)
      }
      setImmediate(step)
    })
  }

  /** Runs events up to the next turn of a process. Returns false if there is none. */
  private runTurn(limitMs: number): boolean {
    for (let event = this.events.first; event !== undefined && event.dueMs <= limitMs; event = this.events.first) {
      if (++this.eventCount > MAX_EVENTS) throw new Error(`more than ${MAX_EVENTS} events`)
      this.events.remove(event)
      this.nowMs = Math.max(this.nowMs, event.dueMs)
      this.digest = (Math.imul(this.digest, 31) + this.nowMs * 1_000) >>> 0
      if (event.run() === true) return true
    }
    return false
  }
}

/** Returns how much of the time from `fromMs` to `untilMs` the periods cover. Overlapping periods count twice. */
export function getOverlapMs(periods: readonly Period[], fromMs: number, untilMs: number): number {
  return periods.reduce((sumMs, period) => sumMs + Math.max(0, Math.min(untilMs, period.untilMs) - Math.max(fromMs, period.fromMs)), 0)
}
