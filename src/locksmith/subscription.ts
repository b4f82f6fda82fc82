/** Subscribes to the store's notifications for one `Locksmith` instance, and routes them to its pending acquire calls and held locks. */

import type { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import type { NotificationSource } from '../acquire/subscription-gate.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import type { SessionContext } from '../lease/session-context.js'
import type { SessionListener } from '../store/store.js'
import { bindOutsideContext, runOutsideContext } from '../util/async/context.js'
import type { Timer } from '../util/time/clock.js'

/** A holder subscribes after this delay. A process that exits sooner saves the subscription and its connection. */
const SUBSCRIBE_DELAY_MS = 100
/** The delay before retrying a failed subscription while a lock is held. */
const RETRY_DELAY_MS = 1_000

export class Subscription implements NotificationSource {
  private subscribing: Promise<void> | undefined
  isReady = false
  private timer: Timer | undefined
  private isClosed = false
  private unsubscribe: (() => Promise<void>) | undefined

  constructor(
    private readonly context: SessionContext,
    private readonly leaseManager: LeaseManager,
    private readonly getCoordinator: () => AcquireCoordinator,
    private readonly onRestored: () => void = () => {},
  ) {}

  /** Resolves once subscribed. Returns undefined if already subscribed, to avoid allocating a promise for every claim. */
  ready(): Promise<void> | undefined {
    if (this.isReady) return undefined
    this.subscribing ??= runOutsideContext(() => this.subscribe())
    return this.subscribing
  }

  /** Called when a lock is acquired, so that its holder is notified of a forced release. */
  scheduleSubscribe(delayMs = SUBSCRIBE_DELAY_MS): void {
    if (this.isReady || this.subscribing !== undefined || this.isClosed) return
    this.timer ??= runOutsideContext(() =>
      this.context.clock.after(delayMs, () => {
        this.timer = undefined
        void this.ready()
      }),
    )
  }

  async close(): Promise<void> {
    this.isClosed = true
    this.timer?.cancel()
    await this.unsubscribe?.()
  }

  private subscribe(): Promise<void> {
    const mayHoldLocks = this.context.store.canAcquireBeforeSubscribe === true
    const subscribing = this.context.store.listen(this.context.session, this.createListener()).then(
      (unsubscribe) => {
        if (this.isClosed) return void unsubscribe().catch(() => undefined)
        this.unsubscribe = unsubscribe
        this.isReady = true
        // Locks acquired before the subscription was ready may have been force-released without a notification.
        if (mayHoldLocks) this.leaseManager.verifyAll()
      },
      (error) => {
        this.subscribing = undefined
        throw error
      },
    )
    // If a holder started the subscription, possibly no claim awaits it. The error is not lost: renewals fail too and report it.
    if (mayHoldLocks) {
      subscribing.catch(() => {
        if (!this.leaseManager.isEmpty) this.scheduleSubscribe(RETRY_DELAY_MS)
      })
    }
    return subscribing
  }

  private createListener(): SessionListener {
    const { leaseManager } = this
    const coordinator = this.getCoordinator()
    // Notifications may arrive on an external client, in the async context in which the application created it.
    return bindOutsideContext({
      granted: (id, grant) => {
        // Notifications may be duplicated: ignore a grant for a lock that is already held.
        if (!leaseManager.has(id)) coordinator.onGranted(id, grant)
      },
      changed: (id) => {
        if (!coordinator.onChanged(id)) leaseManager.verify(id)
      },
      othersWait: (id) => coordinator.onContended(id),
      leaseEnds: (id, atMs) => coordinator.onLeaseEnd(id, atMs),
      restored: () => {
        leaseManager.verifyAll()
        coordinator.onReconnected()
        this.onRestored()
      },
      disconnected: (error, elsewhere) => {
        coordinator.onDisconnected(error)
        leaseManager.markUnknown(error, elsewhere === true)
      },
      warning: (code, message) => this.context.warnings.warn(code, message),
      isIdle: () => coordinator.isIdle && leaseManager.isEmpty,
      isLocal: () => true,
    })
  }
}
