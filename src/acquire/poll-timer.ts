/** Schedules polls of the store for pending acquire calls: the fallback for lost notifications, and the retry after a failed request. */

import { backoff } from '../util/async/backoff.js'
import type { HeapEntry } from '../util/collections/deadline-heap.js'
import type { Clock } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'

/** The maximum random delay after a lease expires, so that waiting processes do not all poll at once. */
const LEASE_EXPIRY_JITTER_MS = 20

/** The delay after a failed request. It doubles with each failure, up to the regular poll interval. */
const getRetryDelayMs = backoff({ baseMs: 100, maxMs: 100 * 2 ** 10 })

/** The minimum poll interval, however short the leases are. */
const MIN_POLL_INTERVAL_MS = 50

/** Polls are aligned to multiples of this time, so that those for several names are batched. */
const BATCH_MS = 50

/** With more names than this, the poll interval doubles. That still finds a grant with a lost notification within `claimWindowMs`. */
const MANY_NAMES = 10_000

/** One timer for all names of a locksmith, so that polls that are due at the same time are batched. */
export class PollScheduler extends DeadlineTimer<PollTimer> {
  constructor(clock: Clock) {
    super(clock, () => {
      const nowMs = clock.now()
      for (let timer = this.first; timer !== undefined && timer.dueMs <= nowMs; timer = this.first) timer.fire(nowMs)
    })
  }
}

/** The next poll for one name. */
export class PollTimer implements HeapEntry {
  dueMs = 0
  heapIndex = -1
  private pollAtMs = Number.POSITIVE_INFINITY
  private leaseExpiresAtMs = Number.POSITIVE_INFINITY

  constructor(
    private readonly scheduler: PollScheduler,
    /** Polls for all slots, or for any one of them when a lease expires. */
    private readonly poll: (scope: 'all' | 'one') => void,
  ) {}

  /** Polls when the earliest lease of the current holders expires. One request is then enough to advance the store's queue. */
  pollAtLeaseExpiry(atMs: number): void {
    this.leaseExpiresAtMs = atMs + 1 + Math.random() * LEASE_EXPIRY_JITTER_MS
    this.arm()
  }

  /** Polls for all slots after this delay, or randomly up to 20% sooner. Does nothing if a poll is due earlier. */
  pollWithin(delayMs: number): void {
    const atMs = this.scheduler.clock.now() + delayMs * (0.8 + 0.2 * Math.random())
    // Round down, so that no poll is late. Short delays are not rounded, because that would distort them too much.
    const alignedMs = delayMs < 20 * BATCH_MS ? atMs : Math.floor(atMs / BATCH_MS) * BATCH_MS
    this.pollAtMs = Math.min(this.pollAtMs, alignedMs)
    this.arm()
  }

  pollPeriodically(intervalMs: number, leaseMs: number): void {
    const regularMs = this.scheduler.size > MANY_NAMES ? 2 * intervalMs : intervalMs
    // The next holder may crash. Its lease may be as short as this claim's, and the expiry must be noticed in time.
    this.pollWithin(Math.min(regularMs, Math.max(MIN_POLL_INTERVAL_MS, leaseMs / 2)))
  }

  /** Schedules a retry after a failed request. @param failureCount the number of consecutive failures before this one */
  scheduleRetry(intervalMs: number, failureCount: number): void {
    this.pollWithin(Math.min(intervalMs, getRetryDelayMs(failureCount)))
  }

  stop(): void {
    this.scheduler.remove(this)
  }

  fire(nowMs: number): void {
    this.scheduler.remove(this)
    const isFullPoll = nowMs >= this.pollAtMs
    this.leaseExpiresAtMs = Number.POSITIVE_INFINITY
    if (isFullPoll) this.pollAtMs = Number.POSITIVE_INFINITY
    else this.arm()
    this.poll(isFullPoll ? 'all' : 'one')
  }

  private arm(): void {
    this.scheduler.set(this, Math.min(this.pollAtMs, this.leaseExpiresAtMs))
  }
}
