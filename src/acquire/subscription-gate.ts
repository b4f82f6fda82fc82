/**
 * Holds requests back until messages arrive. Without them a grant could be missed, and the server could not tell a waiter from one whose
 * process has ended.
 *
 * A free lock needs none. So the first request for a name may go ahead as a *scout*, which asks for the lock without a place in the queue.
 * Later ones for that name stay behind it.
 */

import type { LockStore } from '../store/store.js'
import type { QueueSlot } from './wait-queue.js'

/** The store's messages for this session. */
export interface NotificationSource {
  /** Whether they arrive. */
  readonly isReady: boolean
  /** Subscribes, and resolves when they arrive. Undefined: they do already. */
  ready(): Promise<void> | undefined
}

/** What is held back for one name. */
interface DeferredRequests {
  /** In their order. Empty while only a scout is under way. */
  readonly slots: QueueSlot[]
  /** To be called when nothing is held back any more. */
  readonly listeners: (() => void)[]
}

export class SubscriptionGate {
  private readonly held = new Map<string, DeferredRequests>()

  constructor(
    private readonly store: Pick<LockStore, 'canAcquireBeforeSubscribe'>,
    private readonly messages: NotificationSource,
    private readonly request: (seat: QueueSlot) => void,
    private readonly failed: (seat: QueueSlot, error: unknown) => void,
  ) {}

  /** Sends the request of a seat, now or when messages arrive. */
  submit(seat: QueueSlot): void {
    const { name } = seat.request
    const others = this.held.size === 0 ? undefined : this.held.get(name)
    if (others !== undefined) return void others.slots.push(seat)
    if (this.messages.isReady) return this.request(seat)
    seat.isProbe = this.mayScout(seat)
    this.held.set(name, { slots: seat.isProbe ? [] : [seat], listeners: [] })
    if (seat.isProbe) this.request(seat)
    else this.openLater(name)
  }

  /** A scout was answered, or has failed. @param needsPlace the lock was busy, and its claim waits */
  onProbeSettled(scout: QueueSlot, needsPlace: boolean): void {
    const { name } = scout.request
    const { slots: seats } = this.held.get(name) as DeferredRequests
    if (needsPlace) seats.unshift(scout)
    if (seats.length === 0) this.open(name, () => {})
    else this.openLater(name)
  }

  /** Resolves when the present requests for a name, or for all, were sent or have failed. Undefined: none is held back. */
  whenFlushed(name: string | undefined): Promise<unknown> | undefined {
    const all = name === undefined ? [...this.held.values()] : [this.held.get(name)].filter((held) => held !== undefined)
    if (all.length === 0) return undefined
    return Promise.all(all.map(({ listeners }) => new Promise<void>((resolve) => listeners.push(resolve))))
  }

  /**
   * Not for `once`: its other callers here need their place before the function has ended, or they would miss its outcome. Not for claims
   * whose order is promised. And not after a failure, because messages also tell when the server is back.
   */
  private mayScout({ pending: { claim }, failureCount: failures }: QueueSlot): boolean {
    return (
      this.store.canAcquireBeforeSubscribe === true && claim.acceptCachedResult !== true && claim.strictOrder !== true && failures === 0
    )
  }

  private openLater(name: string): void {
    const send = (seat: QueueSlot): void => {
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

  private open(name: string, each: (seat: QueueSlot) => void): void {
    const { slots: seats, listeners } = this.held.get(name) as DeferredRequests
    this.held.delete(name)
    for (const seat of seats) each(seat)
    for (const listener of listeners) listener()
  }
}
