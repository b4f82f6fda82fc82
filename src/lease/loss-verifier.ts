/** Verifies a locksmith's locks after a server may have lost them. After a flush, other processes wait for the result. */

import { yieldToEventLoop } from '../util/async/yielding.js'
import type { Clock } from '../util/time/clock.js'
import type { Lease } from './lease.js'
import { getHandles, type LeaseHandle } from './lease-handle.js'
import type { LeaseManager } from './lease-manager.js'

type NameFilter = (name: string) => boolean

export class LossVerifier {
  /** The holders that keep running after a loss, each with the end of its lease, the oldest first. */
  private readonly unaware = new Map<LeaseHandle, number>()

  constructor(
    private readonly leaseManager: LeaseManager,
    private readonly clock: Clock,
  ) {}

  /** For holders that do not read their signal. Called when the store turns out to lack a lock, which any renewal may find first. */
  awaitHolders(lease: Lease): void {
    for (const [handle, untilMs] of this.unaware) {
      if (this.isRunning(handle, untilMs)) break
      this.unaware.delete(handle)
    }
    if (!lease.terms.autoExtend) for (const handle of getHandles(lease)) this.unaware.set(handle, lease.deadlineMs)
  }

  holdsLocks(isOnServer: NameFilter): boolean {
    return this.hasUnawareHolder(isOnServer) || this.leaseManager.select(isOnServer).length > 0
  }

  /** Resolves to whether each lock has been confirmed, or its holder has been told of the loss, or has ended. */
  async verifyLocks(isOnServer: NameFilter): Promise<boolean> {
    // A handoff may have been deferred to the next tick, and has no lease until then.
    await yieldToEventLoop()
    return (await this.leaseManager.restoreAll(isOnServer)) && !this.hasUnawareHolder(isOnServer)
  }

  private hasUnawareHolder(isOnServer: NameFilter): boolean {
    for (const [handle, untilMs] of this.unaware) if (!this.isRunning(handle, untilMs)) this.unaware.delete(handle)
    return [...this.unaware.keys()].some(({ terms }) => isOnServer(terms.name))
  }

  private isRunning(handle: LeaseHandle, untilMs: number): boolean {
    return !handle.wasReleased && untilMs > this.clock.now()
  }
}
