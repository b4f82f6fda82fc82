/** Explains why a lease was not renewed in time: the event loop was blocked, or the process stood still. */

import type { Clock } from '../util/time/clock.js'

/** A process that computes gets at least this part of the time, even on a busy machine. One that is stopped gets none. */
const LEAST_COMPUTED = 0.03
/** Any timer may be late by less than this part of a lease. */
const LEAST_LATE = 0.1

interface ExpiredLease {
  /** When it should have been renewed at the latest. */
  readonly dueMs: number
  readonly grantedAtMs: number
  readonly ttlMs: number
  /** For the end of the message: what helps against a blocked event loop. */
  readonly stallHint: string
}

/** Returns words that follow `has ended`. Empty: the event loop was not blocked, or nobody knows. */
export function describeStall({ dueMs, grantedAtMs, ttlMs, stallHint: remedy }: ExpiredLease, nowMs: number, clock: Clock): string {
  const turn = nowMs - dueMs < ttlMs * LEAST_LATE ? undefined : clock.turnBefore?.(dueMs)
  if (turn === undefined) return ''
  // The event loop was not blocked when the lock was granted.
  const busyMs = nowMs - Math.max(turn.atMs, Math.min(grantedAtMs, dueMs))
  const seconds = `${(busyMs / 1_000).toFixed(1)} s`
  if (turn.computedMs < busyMs * LEAST_COMPUTED) return ` while this process stood still for ${seconds}`
  return ` while the event loop was blocked for ${seconds}${remedy}`
}
