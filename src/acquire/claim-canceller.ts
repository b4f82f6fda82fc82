/** Cleans up after acquire calls that have stopped waiting: removes their queue entries from the store, and releases late grants. */

import type { SessionContext } from '../lease/session-context.js'
import type { ClaimReply } from '../store/store.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import type { QueueSlot } from './wait-queue.js'

/** How many canceled request ids are remembered, in case a grant for one arrives late. */
const CACHE_SIZE = 1_000

export class ClaimCanceller {
  private readonly namesById = new BoundedMap<string, string>(CACHE_SIZE)
  /** Abandoned try-acquires that are still in flight. If the reply is a grant, it is released. */
  private readonly abandoned = new Set<QueueSlot>()

  constructor(private readonly context: SessionContext) {}

  get size(): number {
    return this.context.releaser.cancellations.size + this.abandoned.size
  }

  /** Abandons a closed slot that no claim needs anymore. */
  abandon(slot: QueueSlot): void {
    // A try-acquire leaves nothing in the store unless it succeeds. Wait for its reply: canceling now would leave a tombstone for the id.
    if (slot.isClosing) this.abandoned.add(slot)
    else this.cancel(slot)
  }

  onReply(slot: QueueSlot, status: ClaimReply['status']): void {
    const isUnwantedGrant = this.abandoned.delete(slot) && status === 'granted'
    // These replies end the slot, but an earlier request that got no reply can still arrive and take the lock.
    const endsWithoutGrant = status === 'busy' || status === 'known' || status === 'conflict'
    const mayBeGrantedLate = slot.inDoubt && endsWithoutGrant
    if (isUnwantedGrant || mayBeGrantedLate) this.cancel(slot)
  }

  /** Removes the slot's queue entry or grant from the store. */
  cancel({ sentAtMs, inDoubt, sharedGrant, request: { name, id, ttlMs } }: QueueSlot): void {
    if (sentAtMs === undefined) return
    this.namesById.set(id, name)
    this.context.releaser.cancel(name, id, Math.max(ttlMs, this.context.store.claimWindowMs), inDoubt, sharedGrant?.getReleaseOptions?.())
  }

  /**
   * A request failed after its slot was closed, and may still reach the store. If the lock is held, its release handles that. Otherwise
   * cancel again, because the earlier cancellation may have found a queue entry or grant and left no tombstone.
   */
  onFailure(slot: QueueSlot): void {
    if (this.abandoned.delete(slot)) return this.cancel(slot)
    const { inDoubt, sharedGrant } = slot
    if (!inDoubt) return
    if (sharedGrant?.isFinished === false) sharedGrant.inDoubt = true
    else this.cancel(slot)
  }

  /** A grant was pushed for an id without a slot. Releases the lock if the id was canceled. */
  onGranted(id: string): void {
    const name = this.namesById.get(id)
    // A plain release: the id has already been canceled, and another cancellation might leave a needless tombstone.
    if (name !== undefined) this.context.releaser.releaseAbandoned(name, id, this.context.store.claimWindowMs)
  }

  /** Cancels all abandoned try-acquires, and resolves when no cancellation is in flight. */
  async drain(): Promise<void> {
    for (const slot of this.abandoned) this.cancel(slot)
    this.abandoned.clear()
    await Promise.allSettled(this.context.releaser.cancellations)
  }
}
