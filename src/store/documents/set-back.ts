/** If the clock of the server is set back, leases and waits still last as long as they were meant to. */

import { NEVER_MS } from '../rules/lease-ends.js'
import type { Holder, NameState, Waiter, Withdrawn } from '../rules/name-state.js'

/** Processes estimate the server's time, and differ by less than this. */
const TOLERANCE_MS = 1_000

/** Moves all times in a state back by as much as the clock was set back since it was written. */
export function followClock(state: NameState, writtenMs: number, nowMs: number): void {
  const backMs = writtenMs - nowMs
  if (backMs < TOLERANCE_MS) return
  const earlier = (atMs: number) => (atMs < NEVER_MS ? atMs - backMs : atMs)
  state.holders = state.holders.map((one): Holder => ({ ...one, sinceMs: earlier(one.sinceMs), endsMs: earlier(one.endsMs) }))
  state.queue = state.queue.map((one): Waiter => ({ ...one, sinceMs: earlier(one.sinceMs), seenMs: earlier(one.seenMs) }))
  state.withdrawn = state.withdrawn.map((one): Withdrawn => ({ ...one, untilMs: earlier(one.untilMs) }))
  state.usedMs = earlier(state.usedMs)
  const { outcome } = state
  if (outcome !== undefined) {
    state.outcome = { ...outcome, untilMs: earlier(outcome.untilMs), keptUntilMs: earlier(outcome.keptUntilMs) }
  }
}
