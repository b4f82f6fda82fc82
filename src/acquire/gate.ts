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

export class Gate {
  /** By name: the seats that are held back, in their order. Empty while only a scout is under way. */
  private readonly held = new Map<string, Seat[]>()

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
    if (others === undefined && this.messages.isReady) return this.request(seat)
    if (others === undefined && this.mayScout(seat)) {
      this.held.set(name, [])
      seat.isScout = true
      return this.request(seat)
    }
    seat.isHeldBack = true
    if (others === undefined) this.openLater(name, [seat])
    else others.push(seat)
  }

  /** A scout was answered, or has failed. @param needsPlace the lock was busy, and its claim waits */
  returned(scout: Seat, needsPlace: boolean): void {
    const { name } = scout.request
    const seats = this.held.get(name) ?? []
    scout.isHeldBack = needsPlace
    if (needsPlace) seats.unshift(scout)
    if (seats.length === 0) this.held.delete(name)
    else this.openLater(name, seats)
  }

  /**
   * Not for `once`: its other callers here need their place before the function has ended, or they would miss its outcome. Not for claims
   * whose order is promised. And not after a failure, because messages also tell when the server is back.
   */
  private mayScout({ pending: { claim }, failures }: Seat): boolean {
    return this.store.listensLater === true && claim.orOutcome !== true && claim.inOrder !== true && failures === 0
  }

  private openLater(name: string, seats: Seat[]): void {
    this.held.set(name, seats)
    const open = (each: (seat: Seat) => void): void => {
      this.held.delete(name)
      for (const seat of seats) each(seat)
    }
    const send = (seat: Seat): void => {
      try {
        this.request(seat)
      } catch (error) {
        // Somebody else's store may throw instead of rejecting.
        this.failed(seat, error)
      }
    }
    void Promise.resolve(this.messages.ready()).then(
      () => open(send),
      (error) => open((seat) => this.failed(seat, error)),
    )
  }
}
