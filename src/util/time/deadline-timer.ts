/** Schedules many deadlines on one timer. Most entries are short-lived, and a timer for each would cost more than the entry itself. */

import { DeadlineHeap, type HeapEntry } from '../collections/deadline-heap.js'
import { type Clock, STALL_THRESHOLD_MS, type Timer } from './clock.js'

export class DeadlineTimer<T extends HeapEntry> {
  private readonly heap = new DeadlineHeap<T>()
  private timer: Timer | undefined
  private timerDueMs = Number.POSITIVE_INFINITY
  private firing = false
  private closed = false

  constructor(
    readonly clock: Clock,
    /** Called when the first entry is due, and again while any entry is due. It must reschedule or remove that entry. */
    private readonly onDue: () => void,
    /** See {@link Clock.after}. */
    private readonly early = false,
  ) {}

  get size(): number {
    return this.heap.size
  }

  get first(): T | undefined {
    return this.heap.first
  }

  /** Adds an entry, or reschedules it. */
  set(entry: T, dueMs: number): void {
    this.heap.set(entry, dueMs)
    if (!this.firing) this.arm()
  }

  /** Removes an entry, if present. The timer stays armed, because the next entry can often reuse it. */
  remove(entry: T): void {
    this.heap.remove(entry)
  }

  /** Cancels the timer if no entries remain. */
  stopIfEmpty(): void {
    if (this.heap.size > 0) return
    this.timer?.cancel()
    this.timer = undefined
    this.timerDueMs = Number.POSITIVE_INFINITY
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private arm(): void {
    const { first } = this.heap
    if (first === undefined || first.dueMs >= this.timerDueMs || this.closed) return
    this.timerDueMs = first.dueMs
    let nowMs: number
    // If the process is paused after it has read the clock, the timer is late by the duration of the pause, and has to be set again.
    do {
      this.timer?.cancel()
      nowMs = this.clock.now()
      this.timer = this.clock.after(first.dueMs - nowMs, () => this.fire(), this.early)
    } while (nowMs < first.dueMs && this.clock.now() - nowMs > STALL_THRESHOLD_MS)
  }

  private fire(): void {
    this.timer = undefined
    this.timerDueMs = Number.POSITIVE_INFINITY
    this.firing = true
    try {
      this.onDue()
    } finally {
      // Re-arm even if `onDue` threw: the other entries are still due.
      this.firing = false
      this.arm()
    }
  }
}
