/**
 * The lines of waiting claims, one for each name. Most claims meet nobody and are granted at their first request. So a claim that is alone
 * gets its line only when that is needed: when another one comes for its name, or the answer is anything but a grant.
 */

import { CompactingMap } from '../util/collections/compacting-map.js'
import { createKeepAliveToggle, KeepAlive } from '../util/process/keep-alive.js'
import { type Clock, systemClock } from '../util/time/clock.js'
import { PollScheduler } from './poll-timer.js'
import { PendingClaim, type QueueSlot, WaitQueue } from './wait-queue.js'

export class WaitQueueMap {
  private readonly byName = new CompactingMap<string, WaitQueue | PendingClaim>()
  private readonly checks: PollScheduler
  /** A waiting claim keeps the process alive. Otherwise a script could end without having done its work, and say nothing. */
  private readonly keepAlive = new KeepAlive(systemClock, createKeepAliveToggle())

  constructor(
    clock: Clock,
    /** Whether the claims of a line share one place in the server's queue. */
    private readonly shared: boolean,
    private readonly ask: (seat: QueueSlot) => void,
  ) {
    this.checks = new PollScheduler(clock)
  }

  get isEmpty(): boolean {
    return this.byName.size === 0
  }

  /** Adds a claim, and returns its line. Undefined: it is alone. */
  add(pending: PendingClaim): WaitQueue | undefined {
    const { name } = pending.claim
    const queue = this.get(name)
    if (queue !== undefined) {
      queue.add(pending)
      return queue
    }
    pending.isSoleWaiter = true
    this.byName.set(name, pending)
    this.keepAlive.set(true)
    return undefined
  }

  /** The line of a name. Undefined: no claim waits for it. */
  get(name: string): WaitQueue | undefined {
    const found = this.byName.get(name)
    return found instanceof PendingClaim ? this.lineUp(found) : found
  }

  values(): WaitQueue[] {
    return this.byName.values().map((found) => (found instanceof PendingClaim ? this.lineUp(found) : found))
  }

  /** The line of a claim. Undefined: it is a single attempt, or was decided while it was alone. */
  getForClaim(pending: PendingClaim): WaitQueue | undefined {
    return pending.isSoleWaiter ? this.lineUp(pending) : pending.queue
  }

  /** To be called when no claim waits for a name any more. */
  remove(name: string): void {
    this.byName.delete(name)
    if (this.byName.size > 0) return
    this.checks.stopIfEmpty()
    this.keepAlive.set(false)
  }

  close(): void {
    this.checks.close()
    this.keepAlive.close()
  }

  private lineUp(pending: PendingClaim): WaitQueue {
    const queue = new WaitQueue(pending.claim.name, this.checks, this.shared, this.ask)
    pending.isSoleWaiter = false
    queue.add(pending)
    if (pending.slot !== undefined) queue.addSlot(pending.slot)
    this.byName.set(queue.name, queue)
    return queue
  }
}
