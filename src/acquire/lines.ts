/**
 * The lines of waiting claims, one for each name. Most claims meet nobody and are granted at their first request. So a claim that is alone
 * gets its line only when that is needed: when another one comes for its name, or the answer is anything but a grant.
 */

import { ChurningMap } from '../util/churning.js'
import { type Clock, systemClock } from '../util/clock.js'
import { anchor, KeepAlive } from '../util/keep-alive.js'
import { Checks } from './check-timer.js'
import { NameQueue, PendingClaim, type Seat } from './name-queue.js'

export class Lines {
  private readonly byName = new ChurningMap<string, NameQueue | PendingClaim>()
  private readonly checks: Checks
  /** A waiting claim keeps the process alive. Otherwise a script could end without having done its work, and say nothing. */
  private readonly keepAlive = new KeepAlive(systemClock, anchor())

  constructor(
    clock: Clock,
    /** Whether the claims of a line share one place in the server's queue. */
    private readonly shared: boolean,
    private readonly ask: (seat: Seat) => void,
  ) {
    this.checks = new Checks(clock)
  }

  get isEmpty(): boolean {
    return this.byName.size === 0
  }

  /** Adds a claim, and returns its line. Undefined: it is alone. */
  add(pending: PendingClaim): NameQueue | undefined {
    const { name } = pending.claim
    const queue = this.of(name)
    if (queue !== undefined) {
      queue.add(pending)
      return queue
    }
    pending.isAlone = true
    this.byName.set(name, pending)
    this.keepAlive.set(true)
    return undefined
  }

  /** The line of a name. Undefined: no claim waits for it. */
  of(name: string): NameQueue | undefined {
    const found = this.byName.get(name)
    return found instanceof PendingClaim ? this.lineUp(found) : found
  }

  all(): NameQueue[] {
    return this.byName.values().map((found) => (found instanceof PendingClaim ? this.lineUp(found) : found))
  }

  /** The line of a claim. Undefined: it is a single attempt, or was decided while it was alone. */
  around(pending: PendingClaim): NameQueue | undefined {
    return pending.isAlone ? this.lineUp(pending) : pending.queue
  }

  /** To be called when no claim waits for a name any more. */
  remove(name: string): void {
    this.byName.delete(name)
    if (this.byName.size > 0) return
    this.checks.rest()
    this.keepAlive.set(false)
  }

  close(): void {
    this.checks.close()
    this.keepAlive.close()
  }

  private lineUp(pending: PendingClaim): NameQueue {
    const queue = new NameQueue(pending.claim.name, this.checks, this.shared, this.ask)
    pending.isAlone = false
    queue.add(pending)
    if (pending.seat !== undefined) queue.addSeat(pending.seat)
    this.byName.set(queue.name, queue)
    return queue
  }
}
