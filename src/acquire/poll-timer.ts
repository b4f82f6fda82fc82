/** Says when to ask the server again for waiting claims, in case a message was lost. */

import type { HeapEntry } from '../util/collections/deadline-heap.js'
import type { Clock } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'

/** A random delay up to this, so that not all processes ask at once when a lease ends. */
const LEASE_END_JITTER_MS = 20

/** After a failed request, ask again after this time. It doubles with each failure, up to the time of the regular check. */
const FIRST_RETRY_MS = 100

/** Waiting claims ask no more often than this, however short the leases are. */
const SHORTEST_CHECK_MS = 50

/** Checks fall on multiples of this time, so that those of several names travel together. */
const TOGETHER_MS = 50

/**
 * With more names than this, each is checked half as often. That is still often enough to find a grant whose message was lost: see
 * `claimWindowMs`.
 */
const MANY_NAMES = 10_000

/** The timer for all names of a locksmith, so that checks that are due at the same time travel together. */
export class PollScheduler extends DeadlineTimer<PollTimer> {
  constructor(clock: Clock) {
    super(clock, () => {
      const nowMs = clock.now()
      for (let check = this.first; check !== undefined && check.dueMs <= nowMs; check = this.first) check.fire(nowMs)
    })
  }
}

/** The next check of one name. */
export class PollTimer implements HeapEntry {
  dueMs = 0
  heapIndex = -1
  private checkAtMs = Number.POSITIVE_INFINITY
  private leaseEndsAtMs = Number.POSITIVE_INFINITY

  constructor(
    private readonly checks: PollScheduler,
    /** Asks for all claims that wait; or, at the end of a lease, for any one of them. */
    private readonly ask: (whom: 'all' | 'one') => void,
  ) {}

  /** The next lease of the holders ends at this time. Then one request is enough to move the queue on. */
  pollAtLeaseExpiry(atMs: number): void {
    this.leaseEndsAtMs = atMs + 1 + Math.random() * LEASE_END_JITTER_MS
    this.arm()
  }

  /** Asks for all claims after this time at most, and up to 20 % sooner, at random. Does nothing if a check is due before. */
  pollWithin(delayMs: number): void {
    const atMs = this.checks.clock.now() + delayMs * (0.8 + 0.2 * Math.random())
    // Rounded down, so that no check comes too late. Short times are not rounded, because that would change them too much.
    const together = delayMs < 20 * TOGETHER_MS ? atMs : Math.floor(atMs / TOGETHER_MS) * TOGETHER_MS
    this.checkAtMs = Math.min(this.checkAtMs, together)
    this.arm()
  }

  pollPeriodically(everyMs: number, leaseMs: number): void {
    const regularMs = this.checks.size > MANY_NAMES ? 2 * everyMs : everyMs
    // The next holder may die with the lock. Its lease may be as short as this claim's, and its end must be noticed in time.
    this.pollWithin(Math.min(regularMs, Math.max(SHORTEST_CHECK_MS, leaseMs / 2)))
  }

  /** Asks again after a failed request. @param failures how many have failed in a row before that */
  scheduleRetry(everyMs: number, failures: number): void {
    this.pollWithin(Math.min(everyMs, FIRST_RETRY_MS * 2 ** Math.min(failures, 10)))
  }

  stop(): void {
    this.checks.remove(this)
  }

  /** Called when the check is due. */
  fire(nowMs: number): void {
    this.checks.remove(this)
    const isCheck = nowMs >= this.checkAtMs
    this.leaseEndsAtMs = Number.POSITIVE_INFINITY
    if (isCheck) this.checkAtMs = Number.POSITIVE_INFINITY
    else this.arm()
    this.ask(isCheck ? 'all' : 'one')
  }

  private arm(): void {
    this.checks.set(this, Math.min(this.checkAtMs, this.leaseEndsAtMs))
  }
}
