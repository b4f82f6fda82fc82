/** Receives the store's messages for a locksmith, and passes them on to its waiting claims and held locks. */

import type { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import type { NotificationSource } from '../acquire/subscription-gate.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import type { LockStore, SessionListener } from '../store/store.js'
import { bindOutsideContext, runOutsideContext } from '../util/async/context.js'
import type { Clock, Timer } from '../util/time/clock.js'
import { warn } from '../warnings.js'

/** When a lock is held for this long, its holder subscribes. A process that ends sooner saves the subscription, and the connection for it. */
const SOON_MS = 100
/** When to try again after a failure, if a lock is still held. */
const TRY_AGAIN_MS = 1_000

export class Subscription implements NotificationSource {
  private beginning: Promise<void> | undefined
  isReady = false
  private timer: Timer | undefined
  private closed = false
  private end: (() => Promise<void>) | undefined

  constructor(
    private readonly store: LockStore,
    private readonly session: string,
    private readonly clock: Clock,
    private readonly keeper: LeaseManager,
    private readonly room: () => AcquireCoordinator,
  ) {}

  /** Resolves when messages arrive. Undefined: they do already. No promise then, because this is called for each claim. */
  ready(): Promise<void> | undefined {
    if (this.isReady) return undefined
    this.beginning ??= runOutsideContext(() => this.begin())
    return this.beginning
  }

  /** To be called when a lock is held: the holder should hear if somebody takes it away. */
  scheduleSubscribe(withinMs = SOON_MS): void {
    if (this.isReady || this.beginning !== undefined || this.closed) return
    this.timer ??= runOutsideContext(() =>
      this.clock.after(withinMs, () => {
        this.timer = undefined
        void this.ready()
      }),
    )
  }

  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    await this.end?.()
  }

  private begin(): Promise<void> {
    const isLate = this.store.canAcquireBeforeSubscribe === true
    const beginning = this.store.listen(this.session, this.listener()).then(
      (end) => {
        if (this.closed) return void end().catch(() => undefined)
        this.end = end
        this.isReady = true
        if (isLate) this.verifyLocks()
      },
      (error) => {
        this.beginning = undefined
        throw error
      },
    )
    // Perhaps no claim waits for this promise. Renewals fail too, and say why.
    if (isLate) beginning.catch(() => this.keeper.isEmpty || this.scheduleSubscribe(TRY_AGAIN_MS))
    return beginning
  }

  /** Locks that were granted before messages arrived may have been taken away without a word. */
  private verifyLocks(): void {
    // A lock that was passed on belongs to another process.
    for (const { id, isDetached: isPassedOn } of this.keeper.leases) if (!isPassedOn) this.keeper.verify(id)
  }

  private listener(): SessionListener {
    const { keeper } = this
    const room = this.room()
    // Messages may come on a connection that the program made, with the async context of that place.
    return bindOutsideContext({
      granted: (id, grant) => {
        // Messages may come twice: ignore a grant for a lock that is already held.
        if (!keeper.has(id)) room.onGranted(id, grant)
      },
      changed: (id) => {
        if (!room.onChanged(id)) keeper.verify(id)
      },
      othersWait: (id) => room.onContended(id),
      restored: (isFirst = false) => {
        room.onReconnected()
        keeper.renewUnknown()
        if (isFirst) this.verifyLocks()
      },
      disconnected: (error, elsewhere) => {
        room.onDisconnected(error)
        keeper.markUnknown(error, elsewhere === true)
      },
      warning: warn,
    })
  }
}
