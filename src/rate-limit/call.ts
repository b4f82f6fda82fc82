/** One call of a rate limiter: its arguments, its deadline, and the event about its wait. */

import { type AcquireOptions, LockOptionError } from '../api.js'
import { checkCallback, checkCallbackResult } from '../checks.js'
import { hasSubscribers, type LockEvents, publish } from '../events.js'
import type { LimiterServices } from '../limiter-contract.js'
import { getAbortReason, raceWithSignal } from '../util/async/abort.js'
import { waitAtMost } from '../util/async/timeout.js'
import type { Clock } from '../util/time/clock.js'
import { checkCallOptions, type RateLimitCallOptions } from './options.js'

type Outcome = LockEvents['halocksmith:rate-limit']['outcome']

export class Call<T = unknown> {
  readonly fn: (this: void) => T | Promise<T>
  readonly weight: number
  readonly actualWeight: ((result: never) => unknown) | undefined
  readonly priority: number
  readonly signal: AbortSignal | undefined
  /** For all limits together. With 0, the call makes a single attempt. */
  readonly waitMs: number
  readonly clock: Clock
  /** Whether the callback has been called. Any later error is the callback's own. */
  hasStarted = false
  private readonly calledAtMs: number
  private isReported = false

  constructor(
    private readonly limiterName: string,
    [first, second]: readonly unknown[],
    isTry: boolean,
    maxWeight: number | undefined,
    services: LimiterServices,
  ) {
    // The arguments are either (fn) or (options, fn).
    if (typeof first === 'function' && second !== undefined) throw new LockOptionError('options', second, 'must come before the callback')
    const fn = (second ?? first) as () => T
    if (typeof fn !== 'function') throw new LockOptionError('fn', fn, 'must be a function. Pass () => work() instead of work()')
    checkCallback(fn)
    // A promise may resolve to a generator: an SDK has then sent its request, and streams the response.
    this.fn = () => checkCallbackResult(fn())

    const givenOptions = second === undefined ? undefined : first
    const options = checkCallOptions((givenOptions ?? {}) as RateLimitCallOptions, maxWeight)
    this.weight = options.weight
    this.actualWeight = options.actualWeight
    this.priority = options.priority ?? 0
    this.signal = options.signal
    this.waitMs = isTry ? 0 : (options.waitMs ?? services.waitMs)
    this.clock = services.clock
    this.calledAtMs = this.clock.now()
  }

  get isSingleAttempt(): boolean {
    return this.waitMs === 0
  }

  get remainingMs(): number {
    return this.calledAtMs + this.waitMs - this.clock.now()
  }

  /** Returns the options of the next lock request. After the deadline, a call that waits still gets free quota. */
  getRequestOptions(): AcquireOptions {
    const { priority, signal, waitMs } = this
    return { priority, signal, waitMs: waitMs ? Math.max(1, Math.ceil(this.remainingMs)) : undefined }
  }

  /** Waits for a step until the deadline, but for at least `minMs`. @throws the signal's reason */
  async waitFor(step: Promise<unknown>, minMs: number): Promise<void> {
    const limitMs = Math.max(minMs, this.remainingMs)
    // The signal must end the timer too, because the step may never settle afterwards.
    const abortable = raceWithSignal(step, this.signal)
    await (limitMs < Number.POSITIVE_INFINITY ? waitAtMost(limitMs, this.clock, abortable) : abortable)
    if (this.signal?.aborted) throw getAbortReason(this.signal)
  }

  /** Publishes the end of the wait, once. @param slotId the ID of the request for its concurrency slot */
  report(outcome: Outcome, error?: unknown, slotId?: string): void {
    if (this.isReported || !hasSubscribers('halocksmith:rate-limit')) return
    this.isReported = true
    const waitedMs = this.clock.now() - this.calledAtMs
    publish('halocksmith:rate-limit', { name: this.limiterName, outcome, waitedMs, error, ...(slotId !== undefined && { id: slotId }) })
  }
}
