/**
 * Limits how long a node's reply can wait for the rest of its majority. The node may lose its data after replying, and its quarantine ends
 * early if no other node has the lease by then: see `quarantine-reviewer.ts`.
 */

import { type Clock, missedMs } from '../../../util/time/clock.js'

/** A lease of the default duration has ended by this time anyway. */
export const MAX_VOTE_AGE_MS = 30_000

/** Whether the reply to a request that was sent at `sentAtMs` no longer counts, although its lease lasts until `validUntilMs`. */
export function isVoteTooOld(clock: Clock, sentAtMs: number, validUntilMs: number): boolean {
  if (validUntilMs - sentAtMs <= MAX_VOTE_AGE_MS) return false
  const nowMs = clock.now()
  return validUntilMs > nowMs && nowMs - sentAtMs + missedMs(clock, sentAtMs) > MAX_VOTE_AGE_MS
}
