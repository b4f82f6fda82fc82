/** Explains, for a `LockLostError`, why a lease was not renewed in time: the event loop was blocked, or the process was paused. */

import type { Clock } from '../util/time/clock.js'

/** A running process gets at least this share of CPU time, even on a busy machine. A paused process gets none. */
const MIN_CPU_SHARE = 0.03
/** A timer that is late by less than this fraction of the lease is not a stall. */
const MIN_STALL_FRACTION = 0.1

interface ExpiredLease {
  /** When the renewal was due at the latest. */
  readonly dueMs: number
  readonly grantedAtMs: number
  readonly ttlMs: number
  /** Advice against a blocked event loop, appended to the message. */
  readonly stallHint: string
}

/** Returns a clause to append to the expiry message, or '' if there was no stall or that is unknown. */
export function describeStall({ dueMs, grantedAtMs, ttlMs, stallHint }: ExpiredLease, nowMs: number, clock: Clock): string {
  const lastTick = nowMs - dueMs < ttlMs * MIN_STALL_FRACTION ? undefined : clock.turnBefore?.(dueMs)
  if (lastTick === undefined) return ''
  // The event loop was not blocked when the lock was granted.
  const stalledMs = nowMs - Math.max(lastTick.atMs, Math.min(grantedAtMs, dueMs))
  const seconds = `${(stalledMs / 1_000).toFixed(1)} s`
  if (lastTick.computedMs < stalledMs * MIN_CPU_SHARE) return ` while the process was paused for ${seconds}`
  return ` while the event loop was blocked for ${seconds}${stallHint}`
}
