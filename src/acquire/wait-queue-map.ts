/**
 * The in-process queues of pending acquire calls (claims), one per lock name. Most claims are granted by their first request, so a sole
 * waiter is stored without a `WaitQueue`. The queue is created when a second claim arrives, or when the reply is anything but a grant.
 */

import { CompactingMap } from '../util/collections/compacting-map.js'
import { createKeepAliveToggle, KeepAlive } from '../util/process/keep-alive.js'
import { type Clock, systemClock } from '../util/time/clock.js'
import { PollScheduler } from './poll-timer.js'
import { PendingClaim, type QueueSlot, WaitQueue } from './wait-queue.js'

export class WaitQueueMap {
  private readonly byName = new CompactingMap<string, WaitQueue | PendingClaim>()
  private readonly scheduler: PollScheduler
  /** A pending claim keeps the process alive. Otherwise a script could exit silently without having done its work. */
  private readonly keepAlive = new KeepAlive(systemClock, createKeepAliveToggle())

  constructor(
    clock: Clock,
    private readonly sharesSlots: boolean,
    private readonly send: (slot: QueueSlot) => void,
  ) {
    this.scheduler = new PollScheduler(clock)
  }

  get isEmpty(): boolean {
    return this.byName.size === 0
  }

  /** Adds a claim and returns its queue, or undefined if it is the sole waiter. */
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

  get(name: string): WaitQueue | undefined {
    const entry = this.byName.get(name)
    return entry instanceof PendingClaim ? this.createQueue(entry) : entry
  }

  values(): WaitQueue[] {
    return this.byName.values().map((entry) => (entry instanceof PendingClaim ? this.createQueue(entry) : entry))
  }

  /** Returns undefined for a try-acquire, and for a claim that settled as the sole waiter. */
  getForClaim(pending: PendingClaim): WaitQueue | undefined {
    return pending.isSoleWaiter ? this.createQueue(pending) : pending.queue
  }

  /** Called when the last waiter for a name has left. */
  remove(name: string): void {
    this.byName.delete(name)
    if (this.byName.size > 0) return
    this.scheduler.stopIfEmpty()
    this.keepAlive.set(false)
  }

  close(): void {
    this.scheduler.close()
    this.keepAlive.close()
  }

  private createQueue(pending: PendingClaim): WaitQueue {
    const queue = new WaitQueue(pending.claim.name, this.scheduler, this.sharesSlots, this.send)
    pending.isSoleWaiter = false
    queue.add(pending)
    if (pending.slot !== undefined) queue.addSlot(pending.slot)
    this.byName.set(queue.name, queue)
    return queue
  }
}
