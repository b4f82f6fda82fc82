/** Decides when a lease is next due: for a renewal, for a verification, or else for its expiry. */

import type { Clock } from '../util/time/clock.js'
import { MAX_HANDOFF_AGE_MS, renewalDueMs, retryDelayMs } from '../util/time/lease-timing.js'
import type { Lease } from './lease.js'

/** A lease that {@link Lease.needsConfirmation} is renewed after this time. Shorter critical sections save that request. */
const CONFIRM_AFTER_MS = 50

/** The delay before renewing again if the clock may have missed time since the request was sent. */
const RECHECK_MS = 25

/** Near the end of `maxHoldMs`, a lease is renewed only if that extends it by more than this. */
const MIN_GAIN_MS = 50

/** Another process may have extended an owner's lock, so it is checked from this long before its deadline, until this little remains. */
const LAST_CHECKS_FROM_MS = 1_000
const LAST_CHECKS_UNTIL_MS = 100

export function getFirstDueMs(lease: Lease, clock: Clock): number {
  const { ttlMs } = lease.terms
  const sinceMs = lease.sharedGrant.isUnconfirmed ? lease.sharedGrant.receivedAtMs : lease.grantedAtMs
  if (lease.needsConfirmation) return Math.max(clock.now(), sinceMs + Math.min(CONFIRM_AFTER_MS, ttlMs / 4))
  return lease.willRenew ? Math.min(renewalDueMs(lease.deadlineMs, ttlMs), getReportDueMs(lease)) : lease.deadlineMs
}

export function getNextDueMs(lease: Lease, clock: Clock): number {
  if (lease.mayHaveExpired) return clock.now() + RECHECK_MS
  if (lease.needsConfirmation) return getFirstDueMs(lease, clock)

  const { deadlineMs, grantedAtMs } = lease
  if (lease.belongsTo === 'owner') {
    // Each check is due halfway to the deadline, but not before the period of the last checks.
    const halfMs = (deadlineMs - clock.now()) / 2
    return halfMs < LAST_CHECKS_UNTIL_MS / 2 ? deadlineMs : deadlineMs - Math.min(halfMs, LAST_CHECKS_FROM_MS)
  }

  const { ttlMs, maxHoldMs } = lease.terms
  const dueMs = renewalDueMs(deadlineMs, ttlMs)
  if (!lease.willRenew) return deadlineMs

  // Once `maxHoldMs` has truncated a renewal, the next one may be due immediately and gain almost nothing. So one that is already due
  // must gain more.
  const gainMs = grantedAtMs + maxHoldMs - deadlineMs
  const minGainMs = dueMs > clock.now() ? MIN_GAIN_MS : ttlMs / 3
  return Math.min(gainMs > minGainMs ? dueMs : deadlineMs, getReportDueMs(lease))
}

/** When handoffs have ended, a renewal reports the last holder. From then on, its token identifies it for a forced release. */
function getReportDueMs({ holderUpdate, sharedGrant }: Lease): number {
  const isUnreported = holderUpdate !== undefined && sharedGrant.wasHandedOff
  return isUnreported ? sharedGrant.receivedAtMs + MAX_HANDOFF_AGE_MS : Number.POSITIVE_INFINITY
}

/** Whether a lease is due only for that report, which leaves its expiry as it is. */
export function isDueForReport(lease: Lease): boolean {
  return lease.dueMs === getReportDueMs(lease) && lease.state === 'held' && !lease.needsConfirmation
}

/** Returns when to repeat a failed renewal. An owner's lock is polled anyway, so its delays double, up to an eighth of the remaining time. */
export function getRetryDueMs(lease: Lease, nowMs: number): number {
  const remainingMs = lease.deadlineMs - nowMs
  const backoffMs = lease.belongsTo === 'owner' ? Math.min(nowMs - lease.unknownSinceMs, remainingMs / 8) : 0
  return nowMs + Math.max(retryDelayMs(remainingMs), backoffMs)
}

/** Only regular renewals are sent early. Retries and confirmations keep their delays. */
export function canRenewEarly(lease: Lease, nowMs: number): boolean {
  const isDueSoon = lease.dueMs <= nowMs + lease.terms.ttlMs / 30
  return isDueSoon && lease.state === 'held' && !lease.needsConfirmation && lease.belongsTo !== 'owner'
}
