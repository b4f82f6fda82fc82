/** The errors of a rate limiter. They name the limiter and its limits, where those of the locksmith would name a lock and its holders. */

import { isLockError, LockClosedError, type LockInfo, LockTimeoutError, LockUnavailableError } from '../api.js'
import { parseLimiterLockName } from '../limiter-contract.js'
import type { LimiterSummary } from '../locks/limiter-summary.js'
import { MIN_STALLED_MS } from '../util/time/lease-timing.js'
import type { RateLimiterOptions } from './options.js'

/** A holder that acquired its lock this soon after the wait began may have raced the waiting call, so it does not show that calls end. */
const CONCURRENT_GRANT_MS = 1_000

export const describeCall = (name: string): string => `start a call of rate limiter ${JSON.stringify(name)}`

interface Timeout {
  readonly waitMs: number
  readonly weight: number
  /** The lock that the call was waiting for. */
  readonly key: string | undefined
  readonly holders: readonly LockInfo[]
  /** Undefined if the store did not reply in time. */
  readonly summary: LimiterSummary | undefined
  /** With a concurrency slot, the call could have started, as far as is known. */
  readonly hasQuota: boolean
  /** The time since another call got a slot or quota. */
  readonly sinceLastStartMs: number
  readonly cause?: unknown
}

export function createTimeoutError(name: string, limits: RateLimiterOptions, timeout: Timeout): LockTimeoutError {
  const { waitMs, key, holders, summary, cause } = timeout
  const retry = summary?.retryAfterMs ? `Retry in ${formatDuration(summary.retryAfterMs)}` : 'Retry later'
  const doubt = summary === undefined ? ', or it is paused, or the store was too slow' : ''
  const isStalled = timeout.sinceLastStartMs >= MIN_STALLED_MS && !hasMoved(timeout)
  const mayHang = summary !== undefined && lacksSlot(timeout) && isStalled
  const hint = mayHang ? `. A call that hangs keeps its slot until the lock ${JSON.stringify(key)} is force-released` : ''
  const message = `Failed to ${describeCall(name)} within ${waitMs} ms: ${describeLimit(limits, timeout)}${doubt}. ${retry}, or increase waitMs${hint}`
  return new LockTimeoutError(message, { key, holders, ...(cause !== undefined && { cause }) })
}

const lacksSlot = ({ key = '', hasQuota }: Timeout): boolean => hasQuota && parseLimiterLockName(key)?.kind === 'concurrency'

const lacksTurn = ({ key = '', hasQuota, summary }: Timeout): boolean =>
  hasQuota && summary !== undefined && parseLimiterLockName(key)?.kind === 'queue'

/** Whether another call has started during the wait. Of a short wait, the second half counts. */
const hasMoved = ({ sinceLastStartMs, waitMs }: Timeout): boolean => sinceLastStartMs + Math.min(CONCURRENT_GRANT_MS, waitMs / 2) < waitMs

function describeLimit({ windowMs, maxCalls, maxWeight, concurrency }: RateLimiterOptions, timeout: Timeout): string {
  const { weight, summary } = timeout
  if (summary?.pausedMs) return 'it is paused'
  if (lacksSlot(timeout)) {
    const reason = hasMoved(timeout) ? 'other calls were ahead' : 'no call has ended in time'
    return `its concurrency is ${concurrency}, and ${reason}`
  }
  if (lacksTurn(timeout)) return 'it has quota, but other calls were ahead'

  const describeUse = (used: number | undefined, limit: number) => (used === undefined ? `up to ${limit}` : `${used} of ${limit}`)
  const used = [
    maxCalls !== undefined && `${describeUse(summary?.calls, maxCalls)} calls`,
    maxWeight !== undefined && `a weight of ${describeUse(summary?.weight, maxWeight)}`,
  ].filter(Boolean)
  const need = maxWeight === undefined ? '' : `, and the call needs ${weight}`
  const ahead = summary?.waiting ? `. Waiting calls: ${summary.waiting}` : ''
  return `${used.join(' and ')} are used in the window of ${windowMs} ms${need}${ahead}`
}

/** Rewords an error of the locksmith or of the store. Its class, `key` and `cause` stay. @param action such as `pause rate limiter "api"` */
export function toLimiterError(error: unknown, action: string): unknown {
  if (!isLockError(error)) return error
  const { code, key, cause, message } = error
  if (code === 'LOCK_CLOSED') {
    return new LockClosedError(`Failed to ${action}: the locksmith was closed. Await the calls first, then call close()`, { key })
  }
  if (code !== 'LOCK_UNAVAILABLE') return error
  return new LockUnavailableError(`Failed to ${action}: ${(cause as Error | undefined)?.message ?? message}`, {
    key,
    cause: cause ?? error,
  })
}

export function createLateError(name: string): LockUnavailableError {
  const reason = 'its quota could not be confirmed in time, because the store is slow or the event loop was blocked'
  return new LockUnavailableError(`Failed to ${describeCall(name)}: ${reason}`, { key: name })
}

function formatDuration(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${Math.ceil(ms / 1_000)} s`
}
