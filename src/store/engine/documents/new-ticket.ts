/** The ticket from which a session derives those of its later readers: see `WaitQueue.estimateTicket`. */

import type { ClaimReply } from '../../store.js'
import { toTokenTimeUs } from '../../token-time.js'
import type { TimeInterval } from './backend.js'

/**
 * Sets `newTicket` to the latest time that the server can have had when the request was made. With an earlier time, a reader would overtake
 * a waiting writer. With the time of the decision, which may follow a late reply, its ticket and all new ones would be in the future.
 */
export function dateNewTicket(reply: ClaimReply, interval: TimeInterval | undefined, requestedAtMs: number): ClaimReply {
  if (reply.status !== 'waiting' || interval === undefined) return reply

  // The margin for drift protects leases, and is far above the actual drift. After an idle period, it too would put tickets in the future.
  const { latestMs, driftMs = 0, localMs } = interval
  const elapsedMs = localMs - requestedAtMs
  return { ...reply, newTicket: toTokenTimeUs(latestMs - driftMs - elapsedMs) }
}
