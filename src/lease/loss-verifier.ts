/** Verifies a locksmith's locks after a server may have lost them. After a flush, other processes wait for the result. */

import { yieldToEventLoop } from '../util/async/yielding.js'
import type { Clock } from '../util/time/clock.js'
import { getHandles, type LeaseHandle } from './lease-handle.js'
import type { LeaseManager } from './lease-manager.js'

type NameFilter = (name: string) => boolean

export class LossVerifier {
  /** The holders that keep running after a loss, each with the end of its lease. */
  private readonly unaware = new Map<LeaseHandle, number>()

  /** @param ignoresSignals whether the holder of a lease of fixed length is assumed not to read its signal */
  constructor(
    private readonly leaseManager: LeaseManager,
    private readonly clock: Clock,
    private readonly ignoresSignals: boolean,
  ) {}

  holdsLocks(isOnServer: NameFilter): boolean {
    return this.leaseManager.select(isOnServer).length > 0 || this.hasUnawareHolder(isOnServer)
  }

  /** Resolves to whether each lock has been confirmed, or its holder has been told of the loss, or has ended. */
  async verifyLocks(isOnServer: NameFilter): Promise<boolean> {
    // A handoff may have been deferred to the next tick, and has no lease until then.
    await yieldToEventLoop()
    const leases = this.ignoresSignals ? this.leaseManager.select(isOnServer).filter(({ terms }) => !terms.autoExtend) : []
    const holders = leases.flatMap((lease) => getHandles(lease).map((handle) => ({ handle, untilMs: lease.deadlineMs })))
    const isVerified = await this.leaseManager.restoreAll(isOnServer)
    for (const { handle, untilMs } of holders) if (handle.state === 'lost') this.unaware.set(handle, untilMs)
    return isVerified && !this.hasUnawareHolder(isOnServer)
  }

  private hasUnawareHolder(isOnServer: NameFilter): boolean {
    for (const [handle, untilMs] of this.unaware) if (handle.wasReleased || untilMs <= this.clock.now()) this.unaware.delete(handle)
    return [...this.unaware.keys()].some(({ terms }) => isOnServer(terms.name))
  }
}
