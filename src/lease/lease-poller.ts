/**
 * Regularly verifies the leases that can end without a notification: restored ones, and those of an owner. A store notifies only the
 * session that acquired a lock, and only of a forced release.
 */

import { poolingStores } from '../store/pools.js'
import type { Timer } from '../util/time/clock.js'
import type { Lease } from './lease.js'
import type { SessionContext } from './session-context.js'

/** How often an unchanged store in memory is still polled, because a test may mock its replies. Fake timers allow 1,000 runs or more. */
const MAX_IDLE_POLLS = 100

/**
 * If more verifications are unanswered when the next poll is due, and waiters are held back behind them, the interval starts only once the
 * store has caught up. Those waiters would otherwise get almost no turn. Without them, slow locks do not delay the polls of the others.
 */
const MAX_UNANSWERED = 128

export class LeasePoller {
  private readonly leases = new Set<Lease>()
  private timer: Timer | undefined
  /** While a store in memory stays unchanged, the polls end. A test that runs all timers would otherwise run every poll. */
  private watchers: Set<() => void> | undefined
  private idlePollCount = 0
  private readonly unanswered = new Set<Lease>()
  /** See {@link MAX_UNANSWERED}. */
  private isPostponed = false

  constructor(
    private readonly context: Pick<SessionContext, 'store' | 'clock'>,
    private readonly verify: (id: string) => void,
  ) {}

  add(lease: Lease): void {
    this.leases.add(lease)
    this.restart()
  }

  delete(lease: Lease): void {
    if (this.leases.size > 0 && this.leases.delete(lease) && this.leases.size === 0) this.stop()
  }

  stop(): void {
    this.watchers?.delete(this.restart)
    this.timer?.cancel()
    this.timer = undefined
    this.isPostponed = false
  }

  private readonly restart = (): void => {
    this.idlePollCount = 0
    this.schedule()
  }

  private schedule(): void {
    if (this.isPostponed) return
    const { store, clock } = this.context
    this.timer ??= clock.after(store.verifyEveryMs ?? store.checkEveryMs, () => this.poll())
  }

  private poll(): void {
    this.timer = undefined
    this.isPostponed = this.unanswered.size > MAX_UNANSWERED && this.context.store.isHoldingBackWaiters === true
    if (this.isPostponed) return

    this.watchers?.delete(this.restart)
    const { store } = this.context
    this.watchers = poolingStores.has(store) ? store.leaseWatchers?.add(this.restart) : undefined
    if (this.watchers === undefined || ++this.idlePollCount < MAX_IDLE_POLLS) this.schedule()
    for (const lease of [...this.leases]) {
      this.verify(lease.id)
      if (!this.unanswered.has(lease)) void this.awaitAnswer(lease)
    }
  }

  private async awaitAnswer(lease: Lease): Promise<void> {
    this.unanswered.add(lease)
    // If a request for the lease was already in flight, the verification follows it.
    while (lease.pendingRenewal !== undefined) await lease.pendingRenewal
    this.unanswered.delete(lease)
    if (!this.isPostponed || this.unanswered.size > MAX_UNANSWERED) return

    this.isPostponed = false
    this.schedule()
  }
}
