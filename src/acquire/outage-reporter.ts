/** Warns, once per cause and outage, when acquire calls wait for an unreachable store. The application could otherwise hang silently. */

import { GraceFailure } from '../store/grace-failure.js'
import type { LockStore } from '../store/store.js'
import { type Clock, STALL_THRESHOLD_MS, type Timer } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import type { WaitQueue } from './wait-queue.js'
import { isResponding } from './wait-timeouts.js'

/** Shorter outages, such as a server restart, are not reported. */
const WARN_AFTER_MS = 2_000
/** Outages are timed in steps of this length. A step whose timer fired late does not count, because a reply may be waiting to be read. */
const STEP_MS = 250
/** Some error messages differ on every attempt. After this many causes in one outage, a new one is reported at most once per interval. */
const MAX_PROMPT_CAUSES = 10
const LATER_CAUSE_INTERVAL_MS = 60_000

export class OutageReporter {
  private readonly reportedCauses = new Set<string>()
  private timer: Timer | undefined
  private outageMs = 0
  private reportedAtMs = 0
  private closed = false

  constructor(
    private readonly store: Pick<LockStore, 'hasAnswered' | 'lastReplyAtMs' | 'lastError' | 'load'>,
    private readonly clock: Clock,
    private readonly warnings: Warnings,
    private readonly getQueues: () => readonly WaitQueue[],
  ) {}

  /** Called when a claim waits and the store has not replied. Repeated calls are cheap. */
  watch(): void {
    if (this.timer !== undefined || this.closed) return
    const dueMs = this.clock.now() + STEP_MS
    this.timer = this.clock.after(STEP_MS, () => {
      this.timer = undefined
      const onTime = this.clock.now() < dueMs + STALL_THRESHOLD_MS && this.store.load?.() === undefined
      this.check(onTime ? STEP_MS : 0)
    })
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private check(stepMs: number): void {
    // If the store has replied to other claims, these will soon get a reply too, or their requests will fail.
    const isSilent = !this.store.hasAnswered
    const blockedQueues = this.getQueues().filter(({ waiters, hasAnswered, lastError }) => {
      // A grace period has its own warning.
      if (waiters.first === undefined || lastError instanceof GraceFailure) return false
      const hasFailed = lastError !== undefined
      const isUnanswered = isSilent && !hasAnswered
      return hasFailed || isUnanswered
    })
    if (blockedQueues.length === 0) {
      this.outageMs = 0
      return this.reportedCauses.clear()
    }

    // A store that has yet to serve its first request may just be busy.
    const isMerelyBusy = isSilent && isResponding(this.store, this.clock.now())
    if (!isMerelyBusy) this.outageMs += stepMs
    if (this.outageMs >= WARN_AFTER_MS) this.report(blockedQueues)
    this.watch()
  }

  private report(queues: readonly WaitQueue[]): void {
    const [queue] = queues as [WaitQueue]
    const name = queue.waiters.first?.claim.role?.shownName ?? queue.name
    const error = this.store.lastError ?? queue.lastError
    // A store that is recovering has no error, which is not a new cause.
    if (error === undefined && this.reportedCauses.size > 0) return

    const cause = error?.message ?? 'no response'
    // Durations, ports and pids vary while the cause stays the same.
    const key = cause.replaceAll(/\d[\d.]*/g, '')
    const isThrottled = this.reportedCauses.size >= MAX_PROMPT_CAUSES && this.clock.now() - this.reportedAtMs < LATER_CAUSE_INTERVAL_MS
    if (this.reportedCauses.has(key) || isThrottled) return

    this.reportedCauses.add(key)
    this.reportedAtMs = this.clock.now()
    const otherCount = queues.reduce((count, { waiters }) => count + waiters.size, -1)
    const more = otherCount > 0 ? ` and ${otherCount} more` : ''
    this.warnings.warn(
      'UNREACHABLE',
      `The store is unreachable: ${cause}. Still waiting: a request for lock ${JSON.stringify(name)}${more}`,
      name,
    )
  }
}
