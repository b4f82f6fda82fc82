/** Preserves the duration of leases and waits when the backend's clock is set back. */

import { NEVER_MS } from '../rules/expiry.js'
import type { HolderEntry, LockState, Tombstone, WaiterEntry } from '../rules/lock-state.js'

/** Each process estimates the backend's time. The estimates differ by less than this. */
const ROLLBACK_TOLERANCE_MS = 1_000

/** If the clock was set back since the state was written, shifts all of its times by the same amount, so that leases do not get longer. */
export function adjustForClockRollback(state: LockState, writtenMs: number, nowMs: number): void {
  const rollbackMs = writtenMs - nowMs
  if (rollbackMs < ROLLBACK_TOLERANCE_MS) return
  const shift = (atMs: number) => (atMs < NEVER_MS ? atMs - rollbackMs : atMs)
  state.holders = state.holders.map(
    (entry): HolderEntry => ({ ...entry, sinceMs: shift(entry.sinceMs), expiresAtMs: shift(entry.expiresAtMs) }),
  )
  state.queue = state.queue.map((entry): WaiterEntry => ({ ...entry, sinceMs: shift(entry.sinceMs), lastSeenMs: shift(entry.lastSeenMs) }))
  state.tombstones = state.tombstones.map((entry): Tombstone => ({ ...entry, expiresAtMs: shift(entry.expiresAtMs) }))
  state.lastHeldMs = shift(state.lastHeldMs)
  const { cachedResult } = state
  if (cachedResult !== undefined) {
    state.cachedResult = {
      ...cachedResult,
      freshUntilMs: shift(cachedResult.freshUntilMs),
      retainUntilMs: shift(cachedResult.retainUntilMs),
    }
  }
}
