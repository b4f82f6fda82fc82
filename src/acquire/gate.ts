/**
 * Holds requests back until messages arrive. Without them a grant could be missed, and the server could not tell a waiter from one whose
 * process has ended.
 *
 * A free lock needs none. So the first request for a name may go ahead as a *scout*, which asks for the lock without a place in the queue.
 * Later ones for that name stay behind it.
 */

import type { LockStore } from '../store/store.js'
import type { Seat } from './name-queue.js'

/** The store's messages for this session. */
export interface Messages {
  /** Whether they arrive. */
  readonly isReady: boolean
  /** Subscribes, and resolves when they arrive. Undefined: they do already. */
  ready(): Promise<void> | undefined
}

/** What is held back for one name. */
interface Held {
  /** In their order. Empty while only a scout is under way. */
  readonly seats: Seat[]
  /** To be called when nothing is held back any more. */
  readonly listeners: (() => void)[]
}

export class Gate {
  private readonly held = new Map<string, Held>()

  constructor(
    private readonly store: Pick<LockStore, 'listensLater'>,
    private readonly messages: Messages,
    private readonly request: (seat: Seat) => void,
    private readonly failed: (seat: Seat, error: unknown) => void,
  ) {}

  /** Sends the request of a seat, now or when messages arrive. */
  pass(seat: Seat): void {
    const { name } = seat.request
    const others = this.held.size === 0 ? undefined : this.held.get(name)
    if (others !== undefined) return void others.seats.push(seat)
    if (this.messages.isReady) return this.request(seat)
    seat.isScout = this.mayScout(seat)
    this.held.set(name, { seats: seat.isScout ? [] : [seat], listeners: [] })
    if (seat.isScout) this.request(seat)
    else this.openLater(name)
  }

  /** A scout was answered, or has failed. @param needsPlace the lock was busy, and its claim waits */
  returned(scout: Seat, needsPlace: boolean): void {
    const { name } = scout.request
    const { seats } = this.held.get(name) as Held
    if (needsPlace) seats.unshift(scout)
    if (seats.length === 0) this.open(name, () => {})
    else this.openLater(name)
  }

  /** Resolves when the present requests for a name, or for all, were sent or have failed. Undefined: none is held back. */
  opened(name: string | undefined): Promise<unknown> | undefined {
    const all = name === undefined ? [...this.held.values()] : [this.held.get(name)].filter((held) => held !== undefined)
    if (all.length === 0) return undefined
    return Promise.all(all.map(({ listeners }) => new Promise<void>((resolve) => listeners.push(resolve))))
  }

  /**
   * Not for `once`: its other callers here need their place before the function has ended, or they would miss its outcome. Not for claims
   * whose order is promised. And not after a failure, because messages also tell when the server is back.
   */
  private mayScout({ pending: { claim }, failures }: Seat): boolean {
    return this.store.listensLater === true && claim.orOutcome !== true && claim.inOrder !== true && failures === 0
  }

  private openLater(name: string): void {
    const send = (seat: Seat): void => {
      try {
        this.request(seat)
      } catch (error) {
        // Somebody else's store may throw instead of rejecting.
        this.failed(seat, error)
      }
    }
    void Promise.resolve(this.messages.ready()).then(
      () => this.open(name, send),
      (error) => this.open(name, (seat) => this.failed(seat, error)),
    )
  }

  private open(name: string, each: (seat: Seat) => void): void {
    const { seats, listeners } = this.held.get(name) as Held
    this.held.delete(name)
    for (const seat of seats) each(seat)
    for (const listener of listeners) listener()
  }
}
