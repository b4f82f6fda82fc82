/** Withdraws claims that were given up: the server may still have a place in the queue for them, or a grant. */

import { letGo } from '../store/let-go.js'
import type { ClaimReply, LockStore, ReleaseOptions } from '../store/store.js'
import type { Clock } from '../util/clock.js'
import { RecentMap } from '../util/recent-map.js'
import type { Seat } from './name-queue.js'

/** How many given-up claims are remembered, in case a grant arrives late. */
const REMEMBERED = 1_000

export class TakingBack {
  private readonly names = new RecentMap<string, string>(REMEMBERED)
  private readonly underWay = new Set<Promise<unknown>>()
  /** Single attempts that nobody wants any more. If the answer is a grant, it goes back. */
  private readonly unwanted = new Set<Seat>()

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
  ) {}

  /** How many requests are under way. */
  get size(): number {
    return this.underWay.size + this.unwanted.size
  }

  /** Gives up a seat that no claim needs any more. */
  leave(seat: Seat): void {
    // A single attempt leaves nothing on the server unless it succeeds. So wait for its answer: a withdrawal now would leave a mark for the id.
    if (seat.asking && seat.askedAtMs !== undefined && (seat.isScout || !seat.request.queue)) this.unwanted.add(seat)
    else this.withdraw(seat)
  }

  /** The server has answered a request for a seat. */
  answered(seat: Seat, status: ClaimReply['status']): void {
    const isLeft = this.unwanted.delete(seat) && status === 'granted'
    if (isLeft || (seat.stray && status === 'busy')) this.withdraw(seat)
  }

  /** Takes back whatever the server has for a seat. */
  withdraw({ askedAtMs, stray, request: { name, id, ttlMs } }: Seat): void {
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
  failed(seat: Seat): void {
    if (this.unwanted.delete(seat)) return this.withdraw(seat)
    const { stray, tenure } = seat
    if (!stray) return
    if (tenure?.isOver === false) tenure.stray = true
    else this.withdraw(seat)
  }

  /** A grant was pushed to an unknown claim. If it is one that was given up, gives the lock back. */
  onGranted(id: string): void {
    const name = this.names.get(id)
    // Only a release: the claim has been withdrawn already, and another withdrawal might leave a mark for nothing.
    if (name !== undefined) this.release(name, id, this.store.claimWindowMs)
  }

  /** Withdraws all single attempts, and resolves when nothing is under way any more. */
  async finish(): Promise<void> {
    for (const seat of this.unwanted) this.withdraw(seat)
    this.unwanted.clear()
    await Promise.allSettled(this.underWay)
  }

  private release(name: string, id: string, withinMs: number, options?: ReleaseOptions): void {
    const done = letGo(this.store, this.clock, name, id, this.clock.now() + withinMs, options)
      // If the server refuses, a grant ends with its lease, and a place in the queue when the claim does not ask again.
      .catch(() => undefined)
      .finally(() => this.underWay.delete(done))
    this.underWay.add(done)
  }
}
