/** Builds the notification `lease end`. `../rules/lease-end.ts` decides when it is needed. */

import { getLeaseEnd, getUnexpectedLeaseEnd } from '../rules/lease-end.js'
import type { PreviousEntries } from './blockers.js'
import type { SessionNotification } from './notification-codec.js'

/** @param maxPollMs the longest poll interval */
export function getLeaseEndNotification(
  before: PreviousEntries,
  after: PreviousEntries,
  nowMs: number,
  maxPollMs: number,
): SessionNotification | undefined {
  const end = getUnexpectedLeaseEnd(getLeaseEnd(before), getLeaseEnd(after), nowMs + maxPollMs)
  return end && { type: 'lease end', id: end.id, inMs: Math.ceil(end.atMs - nowMs) }
}
