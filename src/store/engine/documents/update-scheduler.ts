/**
 * Decides when a backend receives an update. That of a holder starts at once. That of a waiter starts only if the backend has room, so a
 * holder never waits for more than about one round, however many waiters there are.
 *
 * Waiters keep a few updates in any case. Backends work in order, so their share shrinks while the work of holders piles up. That slows
 * down new grants when the store can hardly renew the existing ones.
 */

import { LinkedList, type ListNode } from '../../../util/collections/linked-list.js'

/** Fills the two batches that a database has in flight. */
export const MAX_UPDATES = 256
export const MIN_WAITER_UPDATES = 32

export interface ScheduledUpdate extends ListNode<ScheduledUpdate> {
  /** Must not reject. */
  readonly run: () => Promise<void>
}

export class UpdateScheduler {
  /** The updates of waiters that have not started, oldest first. */
  private readonly postponed = new LinkedList<ScheduledUpdate>()
  private holderCount = 0
  private waiterCount = 0

  get hasPostponed(): boolean {
    return this.postponed.first !== undefined
  }

  add(update: ScheduledUpdate, isOfHolder: boolean): void {
    if (isOfHolder) {
      this.holderCount += 1
      void update.run().then(this.onHolderFinished)
    } else {
      this.postponed.add(update)
      this.startWaiters()
    }
  }

  /** Starts the update if it has been postponed, because the operation of a holder has joined it. */
  promote(update: ScheduledUpdate): void {
    if (!this.postponed.has(update)) return
    this.postponed.remove(update)
    this.add(update, true)
  }

  /** Resolves when the updates that are postponed now have started. Undefined if there are none. */
  whenStarted(): Promise<void> | undefined {
    if (!this.hasPostponed) return undefined
    return new Promise((resolve) => this.postponed.add({ run: async () => resolve(), prev: undefined, next: undefined }))
  }

  private startWaiters(): void {
    for (let update = this.postponed.first; update !== undefined; update = this.postponed.first) {
      const hasRoom = this.holderCount + this.waiterCount < MAX_UPDATES
      if (!hasRoom && this.waiterCount >= MIN_WAITER_UPDATES) return

      this.postponed.remove(update)
      this.waiterCount += 1
      void update.run().then(this.onWaiterFinished)
    }
  }

  private readonly onHolderFinished = (): void => {
    this.holderCount -= 1
    this.startWaiters()
  }

  private readonly onWaiterFinished = (): void => {
    this.waiterCount -= 1
    this.startWaiters()
  }
}
