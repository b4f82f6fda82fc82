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

/** Shorter delays are not aligned, because that would distort them too much. */
const MIN_ALIGNED_DELAY_MS = 1_000

/** From this number of names on, those that keep waiting are polled together: a request costs far more than one more name in it. */
const MIN_GROUPED_NAMES = 5

/** The approximate maximum size of such a group, so that its polls do not block the event loop. */
const MAX_GROUP_SIZE = 250

/** With more names than this, the poll interval doubles. That still finds a grant with a lost notification within `claimWindowMs`. */
const MANY_NAMES = 10_000

/** One timer for all names of a locksmith, so that polls that are due at the same time are batched. */
export class PollScheduler extends DeadlineTimer<PollTimer> {
  private sizeAtLastPoll = 0

  constructor(clock: Clock) {
    super(clock, () => {
      const nowMs = clock.now()
      this.sizeAtLastPoll = this.size
      for (let timer = this.first; timer !== undefined && timer.dueMs <= nowMs; timer = this.first) timer.fire(nowMs)
    })
  }

  /** An estimate of the number of names, including those that are not scheduled because their poll is in flight. */
  get nameCount(): number {
    return Math.max(this.size, this.sizeAtLastPoll)
  }
}

/** The next poll for one name. */
export class PollTimer implements HeapEntry {
  dueMs = 0
  heapIndex = -1
  private pollAtMs = Number.POSITIVE_INFINITY
  private leaseExpiresAtMs = Number.POSITIVE_INFINITY
  /** The earliest expiry that a notification has reported since the last poll. */
  private notifiedExpiryMs = Number.POSITIVE_INFINITY
  /** A fraction that selects the name's group. Undefined until the first poll, so that grouping adds no polls to short waits. */
  private groupSelector: number | undefined

  constructor(
    private readonly scheduler: PollScheduler,
    /** Polls for all slots, or for any one of them when a lease expires. */
    private readonly poll: (scope: 'all' | 'one') => void,
  ) {}

  /** When the earliest lease of the holders expires. Infinity if that has not been reported since the last poll. */
  get nextEndMs(): number {
    return this.leaseExpiresAtMs
  }

  /** Polls when the earliest lease of the current holders expires. One request is then enough to advance the store's queue. */
  pollAtLeaseExpiry(atMs: number): void {
    this.leaseExpiresAtMs = Math.min(atMs, this.notifiedExpiryMs) + 1 + Math.random() * LEASE_EXPIRY_JITTER_MS
    this.arm()
  }

  /** Polls at an expiry from a notification. That may overtake or trail a reply or another notification, so the earliest time applies. */
  pollAtNotifiedExpiry(atMs: number): void {
    this.notifiedExpiryMs = Math.min(this.notifiedExpiryMs, atMs)
    if (atMs < this.leaseExpiresAtMs) this.pollAtLeaseExpiry(atMs)
  }

  /** Polls for one slot soon, unless a poll at the next expiry is already scheduled. */
  pollUnlessExpiryIsKnown(): void {
    if (this.leaseExpiresAtMs === Number.POSITIVE_INFINITY) this.pollAtLeaseExpiry(this.scheduler.clock.now())
  }

  /** Polls for all slots after this delay, or randomly up to 20% sooner. Does nothing if a poll is due earlier. */
  pollWithin(delayMs: number): void {
    const atMs = this.scheduler.clock.now() + delayMs * (0.8 + 0.2 * Math.random())
    // Round down, so that no poll is late.
    this.pollBy(delayMs < MIN_ALIGNED_DELAY_MS ? atMs : roundDown(atMs, BATCH_MS))
  }

  pollPeriodically(intervalMs: number, leaseMs: number): void {
    const { nameCount, clock } = this.scheduler
    const regularMs = nameCount > MANY_NAMES ? 2 * intervalMs : intervalMs
    // The next holder may crash. Its lease may be as short as this claim's, and the expiry must be noticed in time.
    const delayMs = Math.min(regularMs, Math.max(MIN_POLL_INTERVAL_MS, leaseMs / 2))
    const isTooSmallToGroup = nameCount < MIN_GROUPED_NAMES || delayMs < MIN_ALIGNED_DELAY_MS
    if (this.groupSelector === undefined || isTooSmallToGroup) return this.pollWithin(delayMs)

    // Each group has a fixed offset in the interval. With a power of two, few names change groups when their number changes.
    const groupCount = 2 ** Math.ceil(Math.log2(Math.ceil(nameCount / MAX_GROUP_SIZE)))
    const offsetMs = Math.floor(roundDown(this.groupSelector, 1 / groupCount) * delayMs)
    this.pollBy(roundDown(clock.now() + delayMs - offsetMs, delayMs) + offsetMs)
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
    this.notifiedExpiryMs = Number.POSITIVE_INFINITY
    this.groupSelector ??= Math.random()
    if (isFullPoll) this.pollAtMs = Number.POSITIVE_INFINITY
    else this.arm()
    this.poll(isFullPoll ? 'all' : 'one')
  }

  private pollBy(atMs: number): void {
    this.pollAtMs = Math.min(this.pollAtMs, atMs)
    this.arm()
  }

  private arm(): void {
    this.scheduler.set(this, Math.min(this.pollAtMs, this.leaseExpiresAtMs))
  }
}

function roundDown(value: number, step: number): number {
  return Math.floor(value / step) * step
}
