/**
 * Limits the number of operations in flight. If very many were sent at once, the last replies would time out and the server would appear
 * to be down. Excess operations wait here, and their timeout starts when they are sent.
 */

import type { Clock } from '../../../util/time/clock.js'
import type { ScriptOperation } from './script-batch.js'

/** A server needs tens of milliseconds for this many operations. */
const MAX_IN_FLIGHT = 4_096

export class Backlog {
  private waiting: ScriptOperation[] = []
  private inFlightCount = 0

  constructor(private readonly clock: Pick<Clock, 'now'>) {}

  get size(): number {
    return this.waiting.length
  }

  [Symbol.iterator](): Iterator<ScriptOperation> {
    return this.waiting.values()
  }

  /** Adds operations and returns those that can be sent now, oldest first. The rest stay in the backlog. */
  admit(operations: readonly ScriptOperation[]): readonly ScriptOperation[] {
    if (this.waiting.length === 0 && this.inFlightCount + operations.length <= MAX_IN_FLIGHT) return operations
    for (const operation of operations) this.waiting.push(operation)
    // Dequeue in bulk, because each removal shifts the whole array.
    if (this.inFlightCount > MAX_IN_FLIGHT / 2) return []
    const next = this.waiting.splice(0, MAX_IN_FLIGHT - this.inFlightCount)
    const nowMs = this.clock.now()
    for (const operation of next) operation.startedAtMs = nowMs
    return next
  }

  recordSent(count: number): void {
    this.inFlightCount += count
  }

  recordSettled(count: number): void {
    this.inFlightCount -= count
  }

  /** Removes and returns the operations that started at or before `untilMs`. Default: all. */
  drop(untilMs = Number.POSITIVE_INFINITY): ScriptOperation[] {
    const firstKept = this.waiting.findIndex(({ startedAtMs }) => startedAtMs > untilMs)
    return this.waiting.splice(0, firstKept === -1 ? this.waiting.length : firstKept)
  }
}
