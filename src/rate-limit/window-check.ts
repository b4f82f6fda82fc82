/**
 * Detects that a quota is used up by a limiter with the same name and a much longer window. A permit counts until its own lease ends, so
 * the calls would wait for the rest of that window. The store does not know the windows, but the length of a lease shows them.
 */

import { LockConflictError, type LockInfo, type Locksmith } from '../api.js'
import { type LimiterServices, PERMIT_OWNER, type WaitCheck } from '../limiter-contract.js'
import type { LimiterSemaphore } from './limiter-semaphore.js'
import { describeCall } from './messages.js'

/** A smaller difference is taken for a change in a rolling deploy, and the calls wait. */
const MIN_WINDOW_RATIO = 10
/** The permit of a very slow process can outlast the same window by the largest margin of a lease and its safety margin. */
const MAX_EXCESS_MS = 62_000
/** The same without such a process. It applies while the other limiter is known to exist. */
const USUAL_EXCESS_MS = 3_000
/** A pause or a long queue delays a call too. If the holders show no conflict, they are not read again for this long. */
const RECHECK_MS = 60_000

/** For each locksmith and limiter name, the number of running calls by their window. */
const runningCalls = new WeakMap<LimiterServices, Map<string, Map<number, number>>>()

/** Counts a running call until the returned function is called. That tells a limiter that is nested in its callback about its window. */
export function trackWindow(services: LimiterServices, name: string, windowMs: number): () => void {
  const byName = runningCalls.get(services) ?? new Map<string, Map<number, number>>()
  const counts = byName.get(name) ?? new Map<number, number>()
  runningCalls.set(services, byName)
  byName.set(name, counts)
  counts.set(windowMs, (counts.get(windowMs) ?? 0) + 1)

  return () => {
    const count = (counts.get(windowMs) as number) - 1
    if (count > 0) {
      counts.set(windowMs, count)
      return
    }

    counts.delete(windowMs)
    if (counts.size === 0) byName.delete(name)
  }
}

export class WindowCheck implements WaitCheck<readonly LockInfo[]> {
  /** Since when a call has been waiting for the quota, without any call getting it. */
  private blockedSinceMs: number | undefined
  private nextReadAtMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly locksmith: Locksmith,
    private readonly quota: LimiterSemaphore,
    private readonly windowMs: number,
  ) {}

  recordGrant(): void {
    this.blockedSinceMs = undefined
  }

  read(nextEndMs: number, permits: number): Promise<readonly LockInfo[]> | undefined {
    const nowMs = this.quota.services.clock.now()
    this.blockedSinceMs ??= nowMs
    const outlastsWindow = nextEndMs - this.blockedSinceMs > this.windowMs + USUAL_EXCESS_MS
    if (!outlastsWindow || nowMs < this.nextReadAtMs) return undefined

    this.nextReadAtMs = nowMs + RECHECK_MS
    return this.locksmith.query({ name: this.quota.lockName }).then(({ held }) => {
      // Later calls must not wait for their error.
      if (this.getError(held, permits) !== undefined) this.nextReadAtMs = nowMs
      return held
    })
  }

  /** Returns an error if the permits of a much longer window alone leave no room for a call. @param held may include other locks */
  getError(held: readonly LockInfo[], permits: number): LockConflictError | undefined {
    const { windowMs } = this
    const { request, semaphore, lockName } = this.quota
    const maxLeaseMs = this.getMaxLeaseMs()
    let freeCount = request.limit
    let otherWindowMs = 0
    for (const { name, owner, permits: usedCount, heldMs = 0, expiresInMs = 0 } of held) {
      const isUsedQuota = name === semaphore.name && owner === PERMIT_OWNER
      const hasLongerWindow = expiresInMs > maxLeaseMs && heldMs + expiresInMs >= MIN_WINDOW_RATIO * windowMs
      if (!isUsedQuota || !hasLongerWindow) continue

      freeCount -= usedCount
      otherWindowMs = Math.max(otherWindowMs, heldMs + expiresInMs)
    }
    if (permits === 0 || permits <= freeCount) return undefined

    const other = `calls with the same name and a window of about ${Number(otherWindowMs.toPrecision(3))} ms`
    const reason = `its windowMs is ${windowMs}, but its quota is used up by ${other}. Give each window its own name`
    return new LockConflictError(`Failed to ${describeCall(request.name)}: ${reason}`, { key: lockName })
  }

  /** The longest lease that is taken for one of this window. */
  private getMaxLeaseMs(): number {
    const { services, request } = this.quota
    const runningWindowsMs = runningCalls.get(services)?.get(request.name)?.keys() ?? []
    const isOtherKnown = [...runningWindowsMs].some((otherMs) => otherMs >= MIN_WINDOW_RATIO * this.windowMs)
    return this.windowMs + (isOtherKnown ? USUAL_EXCESS_MS : MAX_EXCESS_MS)
  }
}
