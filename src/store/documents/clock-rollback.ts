/** If the clock of the server is set back, leases and waits still last as long as they were meant to. */

import { NEVER_MS } from '../rules/expiry.js'
import type { HolderEntry, LockState, Tombstone, WaiterEntry } from '../rules/lock-state.js'

/** Processes estimate the server's time, and differ by less than this. */
const TOLERANCE_MS = 1_000

/** Moves all times in a state back by as much as the clock was set back since it was written. */
export function adjustForClockRollback(state: LockState, writtenMs: number, nowMs: number): void {
  const backMs = writtenMs - nowMs
  if (backMs < TOLERANCE_MS) return
  const earlier = (atMs: number) => (atMs < NEVER_MS ? atMs - backMs : atMs)
  state.holders = state.holders.map(
    (one): HolderEntry => ({ ...one, sinceMs: earlier(one.sinceMs), expiresAtMs: earlier(one.expiresAtMs) }),
  )
  state.queue = state.queue.map((one): WaiterEntry => ({ ...one, sinceMs: earlier(one.sinceMs), lastSeenMs: earlier(one.lastSeenMs) }))
  state.tombstones = state.tombstones.map((one): Tombstone => ({ ...one, expiresAtMs: earlier(one.expiresAtMs) }))
  state.lastHeldMs = earlier(state.lastHeldMs)
  const { cachedResult: outcome } = state
  if (outcome !== undefined) {
    state.cachedResult = { ...outcome, freshUntilMs: earlier(outcome.freshUntilMs), retainUntilMs: earlier(outcome.retainUntilMs) }
  }
}
