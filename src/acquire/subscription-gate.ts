/**
 * Defers acquire requests until the session is subscribed to the store's notifications. Without a subscription a grant could be missed, and
 * the store could not distinguish a live waiter from one whose process has exited.
 *
 * A free lock needs no notification, so the first request for a name may be sent early as a probe: a try-acquire that does not join the
 * store's queue. Later requests for that name wait behind the probe.
 */

import type { LockStore } from '../store/store.js'
import { waitAtMost } from '../util/async/timeout.js'
import { systemClock } from '../util/time/clock.js'
import type { QueueSlot } from './wait-queue.js'

/** How often {@link SubscriptionGate.whenFlushed} checks whether the store is failing. */
const HEALTH_CHECK_MS = 1_000

/** The session's subscription to the store's notifications. */
export interface NotificationSource {
  readonly isReady: boolean
  /** Subscribes, and resolves when notifications are being delivered. Returns undefined if they already are. */
  ready(): Promise<void> | undefined
}

/** The deferred requests for one name. */
interface DeferredRequests {
  /** In arrival order. Empty if there is only a probe in flight. */
  readonly slots: QueueSlot[]
  /** Called after the deferred requests have been sent or have failed. */
  readonly listeners: (() => void)[]
}

export class SubscriptionGate {
  private readonly byName = new Map<string, DeferredRequests>()

  constructor(
    private readonly store: Pick<LockStore, 'canAcquireBeforeSubscribe' | 'clock' | 'lastError'>,
    private readonly notifications: NotificationSource,
    private readonly request: (slot: QueueSlot, isProbe: boolean) => void,
    private readonly onFailure: (slot: QueueSlot, error: unknown) => void,
  ) {}

  /** Sends a slot's request, now or when the subscription is ready. */
  submit(slot: QueueSlot): void {
    const { name } = slot.request
    const deferred = this.byName.size === 0 ? undefined : this.byName.get(name)
    if (deferred !== undefined) return void deferred.slots.push(slot)
    if (this.notifications.isReady) return this.request(slot, false)
    const isProbe = this.canProbe(slot)
    this.byName.set(name, { slots: isProbe ? [] : [slot], listeners: [] })
    if (isProbe) this.request(slot, true)
    else this.flushWhenReady(name)
  }

  /** Called when a probe got a reply or failed. @param shouldEnqueue the lock was busy, and the claim waits for it */
  onProbeSettled(probe: QueueSlot, shouldEnqueue: boolean): void {
    const { name } = probe.request
    const { slots } = this.byName.get(name) as DeferredRequests
    if (shouldEnqueue) slots.unshift(probe)
    if (slots.length === 0) this.flush(name, () => {})
    else this.flushWhenReady(name)
  }

  /**
   * Resolves when the deferred requests for a name, or for all names, have been sent or have failed. Undefined if there are none. Resolves
   * early if the store is failing, so that the caller does not wait for their timeout and then for its own.
   */
  whenFlushed(name: string | undefined): Promise<unknown> | undefined {
    const all = name === undefined ? [...this.byName.values()] : [this.byName.get(name)].filter((deferred) => deferred !== undefined)
    if (all.length === 0) return undefined
    return this.waitWhileHealthy(Promise.all(all.map(({ listeners }) => new Promise<void>((resolve) => listeners.push(resolve)))))
  }

  private async waitWhileHealthy(flushing: Promise<unknown>): Promise<void> {
    let isPending = true
    const flushed = flushing.then(() => (isPending = false))
    do await waitAtMost(HEALTH_CHECK_MS, this.store.clock ?? systemClock, flushed)
    while (isPending && this.store.lastError === undefined)
  }

  /**
   * No probe for `once`: other local callers must join the queue before the callback finishes, or they would miss its result. None for
   * claims with strict ordering. None after a failure, because the subscription also reports when the store is reachable again.
   */
  private canProbe({ pending: { claim }, failureCount }: QueueSlot): boolean {
    return (
      this.store.canAcquireBeforeSubscribe === true && claim.acceptCachedResult !== true && claim.strictOrder !== true && failureCount === 0
    )
  }

  private flushWhenReady(name: string): void {
    const send = (slot: QueueSlot): void => {
      try {
        this.request(slot, false)
      } catch (error) {
        // A custom store may throw instead of rejecting.
        this.onFailure(slot, error)
      }
    }
    void Promise.resolve(this.notifications.ready()).then(
      () => this.flush(name, send),
      (error) => this.flush(name, (slot) => this.onFailure(slot, error)),
    )
  }

  private flush(name: string, callback: (slot: QueueSlot) => void): void {
    const { slots, listeners } = this.byName.get(name) as DeferredRequests
    this.byName.delete(name)
    for (const slot of slots) callback(slot)
    for (const listener of listeners) listener()
  }
}
