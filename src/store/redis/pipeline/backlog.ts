/**
 * Limits how many operations are under way. If very many were sent at once, the last would be answered so late that the server would be
 * taken for dead. So the others wait for room, and their time limit begins when they are sent.
 */

import type { Clock } from '../../../util/time/clock.js'
import type { ScriptOperation } from '../protocol/operations.js'

/** A server needs some hundredths of a second for so many. */
const MOST_UNDER_WAY = 4_096

export class Backlog {
  private waiting: ScriptOperation[] = []
  private underWay = 0

  constructor(private readonly clock: Pick<Clock, 'now'>) {}

  get size(): number {
    return this.waiting.length
  }

  [Symbol.iterator](): Iterator<ScriptOperation> {
    return this.waiting.values()
  }

  /** Adds operations, and returns those that can be sent now, the oldest first. The others wait. */
  admit(operations: readonly ScriptOperation[]): readonly ScriptOperation[] {
    if (this.waiting.length === 0 && this.underWay + operations.length <= MOST_UNDER_WAY) return operations
    for (const operation of operations) this.waiting.push(operation)
    // Not one by one, because each removal moves all others.
    if (this.underWay > MOST_UNDER_WAY / 2) return []
    const next = this.waiting.splice(0, MOST_UNDER_WAY - this.underWay)
    const nowMs = this.clock.now()
    for (const operation of next) operation.startedAtMs = nowMs
    return next
  }

  recordSent(count: number): void {
    this.underWay += count
  }

  recordSettled(count: number): void {
    this.underWay -= count
  }

  /** Removes and returns the operations that were made until `untilMs`. Default: all. */
  drop(untilMs = Number.POSITIVE_INFINITY): ScriptOperation[] {
    const later = this.waiting.findIndex(({ startedAtMs: madeAtMs }) => madeAtMs > untilMs)
    return this.waiting.splice(0, later === -1 ? this.waiting.length : later)
  }
}
