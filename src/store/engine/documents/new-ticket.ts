/** The ticket from which a session derives those of its later readers: see `WaitQueue.estimateTicket`. */

import type { ClaimReply } from '../../store.js'
import { toTokenTimeUs } from '../../token-time.js'
import type { TimeInterval } from './backend.js'

/**
 * Sets `newTicket` to the server's time when the request was made. If it were early, a reader would overtake a waiting writer. If it were
 * far in the future, it would raise the tickets of all new waiters, and the readers of other processes would overtake those. It is therefore
 * a close upper bound, which includes neither the wait for the decision nor the margin that protects leases from drift.
 */
export function dateNewTicket(reply: ClaimReply, interval: TimeInterval | undefined, requestedAtMs: number): ClaimReply {
  if (reply.status !== 'waiting' || interval === undefined) return reply
  return { ...reply, newTicket: toTokenTimeUs(requestedAtMs + getOffsetMs(interval, requestedAtMs)) }
}

/** Only a sample that was taken after the request is certain to include all the drift. An older one may have been slow, so it is narrowed. */
function getOffsetMs({ latestMs, localMs, driftFreeOffsets: offsets }: TimeInterval, requestedAtMs: number): number {
  if (offsets === undefined) return latestMs - localMs
  return offsets.sentAtMs >= requestedAtMs ? offsets.lastMs : offsets.narrowedMs
}
