/** One timer for many entries. A timer for each would cost more than most of them, which last only for a short time. */

import { DeadlineHeap, type HeapEntry } from '../collections/deadline-heap.js'
import type { Clock, Timer } from './clock.js'

export class DeadlineTimer<T extends HeapEntry> {
  private readonly heap = new DeadlineHeap<T>()
  private timer: Timer | undefined
  private timerDueMs = Number.POSITIVE_INFINITY
  private ringing = false
  private closed = false

  constructor(
    readonly clock: Clock,
    /** Called when the first entry is due, and again as long as one is. It has to move or remove that entry. */
    private readonly ring: () => void,
    /** See {@link Clock.after}. */
    private readonly early = false,
  ) {}

  get size(): number {
    return this.heap.size
  }

  /** The entry that is due first. */
  get first(): T | undefined {
    return this.heap.first
  }

  /** Adds an entry, or moves it to its new time. */
  set(entry: T, dueMs: number): void {
    this.heap.set(entry, dueMs)
    if (!this.ringing) this.arm()
  }

  /** Removes an entry, if it is there. The timer may stay set, because the next entry often needs it. */
  remove(entry: T): void {
    this.heap.remove(entry)
  }

  /** Stops the timer if there is no entry. */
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
    this.timer?.cancel()
    this.timerDueMs = first.dueMs
    this.timer = this.clock.after(first.dueMs - this.clock.now(), () => this.fire(), this.early)
  }

  private fire(): void {
    this.timer = undefined
    this.timerDueMs = Number.POSITIVE_INFINITY
    this.ringing = true
    try {
      this.ring()
    } finally {
      // Even if `ring` threw, the other entries are still due.
      this.ringing = false
      this.arm()
    }
  }
}
