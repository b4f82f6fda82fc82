/** Withdraws claims that were given up: the server may still have a place in the queue for them, or a grant. */

import { releaseWithRetry } from '../store/release-with-retry.js'
import type { ClaimReply, LockStore, ReleaseOptions } from '../store/store.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import type { Clock } from '../util/time/clock.js'
import type { QueueSlot } from './wait-queue.js'

/** How many given-up claims are remembered, in case a grant arrives late. */
const REMEMBERED = 1_000

export class ClaimCanceller {
  private readonly names = new BoundedMap<string, string>(REMEMBERED)
  private readonly underWay = new Set<Promise<unknown>>()
  /** Single attempts that nobody wants any more. If the answer is a grant, it goes back. */
  private readonly unwanted = new Set<QueueSlot>()

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
  ) {}

  /** How many requests are under way. */
  get size(): number {
    return this.underWay.size + this.unwanted.size
  }

  /** Gives up a seat that no claim needs any more. */
  abandon(seat: QueueSlot): void {
    // A single attempt leaves nothing on the server unless it succeeds. So wait for its answer: a withdrawal now would leave a mark for the id.
    if (seat.isInFlight && seat.sentAtMs !== undefined && (seat.isProbe || !seat.request.queue)) this.unwanted.add(seat)
    else this.cancel(seat)
  }

  /** The server has answered a request for a seat. */
  onReply(seat: QueueSlot, status: ClaimReply['status']): void {
    const isLeft = this.unwanted.delete(seat) && status === 'granted'
    if (isLeft || (seat.inDoubt && status === 'busy')) this.cancel(seat)
  }

  /** Takes back whatever the server has for a seat. */
  cancel({ sentAtMs: askedAtMs, inDoubt: stray, request: { name, id, ttlMs } }: QueueSlot): void {
    if (askedAtMs === undefined) return
    this.names.set(id, name)
    const withinMs = Math.max(ttlMs, this.store.claimWindowMs)
    this.release(name, id, withinMs, { withdraw: true })
    // An unanswered request may still reach the server after this. The first withdrawal removes a place or a grant. Only a withdrawal that
    // finds nothing leaves the mark that refuses a late request.
    if (stray) this.release(name, id, withinMs, { withdraw: true })
  }

  /**
   * A request has failed after its claim was decided, and may still reach the server. If the lock is held, its release will take care of
   * that. Otherwise the claim is withdrawn again, because the withdrawal before may have found a place or a grant, and left no mark.
   */
  onFailure(seat: QueueSlot): void {
    if (this.unwanted.delete(seat)) return this.cancel(seat)
    const { inDoubt: stray, sharedGrant: tenure } = seat
    if (!stray) return
    if (tenure?.isFinished === false) tenure.inDoubt = true
    else this.cancel(seat)
  }

  /** A grant was pushed to an unknown claim. If it is one that was given up, gives the lock back. */
  onGranted(id: string): void {
    const name = this.names.get(id)
    // Only a release: the claim has been withdrawn already, and another withdrawal might leave a mark for nothing.
    if (name !== undefined) this.release(name, id, this.store.claimWindowMs)
  }

  /** Withdraws all single attempts, and resolves when nothing is under way any more. */
  async drain(): Promise<void> {
    for (const seat of this.unwanted) this.cancel(seat)
    this.unwanted.clear()
    await Promise.allSettled(this.underWay)
  }

  private release(name: string, id: string, withinMs: number, options?: ReleaseOptions): void {
    const done = releaseWithRetry(this.store, this.clock, name, id, this.clock.now() + withinMs, options)
      // If the server refuses, a grant ends with its lease, and a place in the queue when the claim does not ask again.
      .catch(() => undefined)
      .finally(() => this.underWay.delete(done))
    this.underWay.add(done)
  }
}
