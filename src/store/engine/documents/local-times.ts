/** Converts the times in replies and notifications to this process's clock. The end of a lease may come out early, but never late. */

import { BoundedMap } from '../../../util/collections/bounded-map.js'
import { type Clock, missedMs } from '../../../util/time/clock.js'
import { DRIFT } from '../../../util/time/lease-timing.js'
import type { Grant } from '../../store.js'
import type { DocumentBackend, TimeInterval } from './backend.js'

/** A waiter that is not remembered repeats its request when it is notified. */
const MAX_WAITERS = 100_000

export class LocalTimes {
  /** The interval with which each local waiter joined its queue. */
  private readonly queuedAt = new BoundedMap<string, TimeInterval>(MAX_WAITERS)

  constructor(
    private readonly backend: Pick<DocumentBackend, 'toLocalTime'>,
    private readonly clock: Clock,
  ) {}

  /**
   * @param interval that of the update, if the backend has one
   * @param ttlMs the requested lease. A longer one was written with another interval, perhaps before the clock was set back
   */
  convertReply<Reply extends object>(reply: Reply, interval: TimeInterval | undefined, ttlMs: number): Reply {
    const convert = (timeMs: number, maxMs = Number.POSITIVE_INFINITY) => {
      if (interval !== undefined) return interval.localMs + Math.min(maxMs, timeMs - interval.latestMs)
      return this.backend.toLocalTime?.(timeMs) ?? this.clock.now()
    }
    const converted = { ...reply } as { validUntilMs?: number; nextEndMs?: number }
    if (converted.validUntilMs !== undefined) converted.validUntilMs = convert(converted.validUntilMs, ttlMs)
    if (converted.nextEndMs !== undefined) converted.nextEndMs = convert(converted.nextEndMs)
    return converted as Reply
  }

  /** Keeps the interval of a waiter's first request. After the server's clock was set forward, that is no upper bound, and is replaced. */
  addWaiter(id: string, interval: TimeInterval | undefined): void {
    if (interval === undefined) return
    const first = this.queuedAt.get(id)
    const wasSetForward = first && interval.earliestMs > first.latestMs + (1 + DRIFT) * (interval.localMs - first.localMs)
    if (first === undefined || wasSetForward) this.queuedAt.set(id, interval)
  }

  removeWaiter(id: string): void {
    this.queuedAt.delete(id)
  }

  /** The clock may have been set back since another process wrote the grant, so only an interval from before that write bounds its time. */
  convertPushedGrant(id: string, grant: Grant): Grant {
    const queuedAt = this.queuedAt.get(id)
    if (queuedAt === undefined) return this.convertReply(grant, undefined, Number.POSITIVE_INFINITY)

    const waitedMs = this.clock.now() - queuedAt.localMs
    const latestMs = queuedAt.latestMs + DRIFT * waitedMs + missedMs(this.clock, queuedAt.localMs)
    return this.convertReply(grant, { ...queuedAt, latestMs }, Number.POSITIVE_INFINITY)
  }
}
