/**
 * Limits the number of operations in flight. If very many were sent at once, the last replies would time out and the server would appear
 * to be down. Excess operations wait here, and their timeout starts when they are sent. Those of holders go first.
 */

import { HoldersFirstQueue } from '../../../util/collections/holders-first-queue.js'
import type { Clock } from '../../../util/time/clock.js'
import type { ScriptOperation } from './script-batch.js'

/** A server needs tens of milliseconds for this many operations. */
const MAX_IN_FLIGHT = 4_096

export class Backlog {
  private readonly waiting = new HoldersFirstQueue<ScriptOperation>()
  private inFlightCount = 0

  constructor(private readonly clock: Pick<Clock, 'now'>) {}

  get size(): number {
    return this.waiting.size
  }

  [Symbol.iterator](): Iterator<ScriptOperation> {
    return this.waiting[Symbol.iterator]()
  }

  /** Adds operations and returns those that can be sent now. The rest stay in the backlog. */
  admit(operations: readonly ScriptOperation[]): readonly ScriptOperation[] {
    if (this.waiting.size === 0 && this.inFlightCount + operations.length <= MAX_IN_FLIGHT) return operations
    for (const operation of operations) this.waiting.add(operation.key, operation, operation.isHolder === true)
    // Dequeue in bulk, so that the script calls stay full.
    if (this.inFlightCount > MAX_IN_FLIGHT / 2) return []
    return this.restartTimeouts(this.waiting.take(MAX_IN_FLIGHT - this.inFlightCount))
  }

  /** Removes and returns the operations on the locks of `later`, which bypass the backlog and must not overtake them. */
  takeBefore(later: readonly ScriptOperation[]): readonly ScriptOperation[] {
    if (this.waiting.size === 0) return []
    return this.restartTimeouts(later.flatMap(({ key }) => this.waiting.removeKey(key)))
  }

  recordSent(count: number): void {
    this.inFlightCount += count
  }

  recordSettled(count: number): void {
    this.inFlightCount -= count
  }

  /** Removes and returns the operations that started at or before `untilMs`. Default: all. */
  drop(untilMs = Number.POSITIVE_INFINITY): ScriptOperation[] {
    return this.waiting.removeWhile(({ startedAtMs }) => startedAtMs <= untilMs)
  }

  private restartTimeouts(operations: readonly ScriptOperation[]): readonly ScriptOperation[] {
    const nowMs = this.clock.now()
    for (const operation of operations) operation.startedAtMs = nowMs
    return operations
  }
}
