/** Infers why requests wait from the result of a query, for the command line and the dashboard. The store records no reason. */

import { describeGracePeriod, type GracePeriod } from '../store/loss-monitor.js'
import { MIN_STALLED_MS } from '../util/time/lease-timing.js'
import { countRequests, getLimiterName, getSinceLastStartMs, hasFreeQuota, isLimiter, type LockGroup } from './limiter-summary.js'
import type { LockInfo } from './lock-info.js'

/** A lock that is changing hands can briefly have waiters but no holder. */
const MIN_BLOCKED_MS = 1_000

type WaitReason = 'transaction' | 'readers' | 'order' | 'holder' | 'slots'

/** Each line fits a terminal of 80 columns. */
export const WAIT_HINTS: Readonly<Record<WaitReason, readonly string[]>> = {
  transaction: [
    'An open transaction that called guard() may block the lock without being listed.',
    'A crashed waiter can also stay listed, for 30 s. If a new request times out too,',
    'find and end the transaction: see docs/errors.md#an-open-transaction.',
  ],
  readers: ['A writer waits for all readers, and later readers wait behind it.'],
  order: ['The first waiter needs more permits than are free. The others wait behind it.'],
  holder: [
    'A holder that keeps its lease is working, hangs, or waits for another lock.',
    'If the lease is running out, it may have crashed, or released within minHoldMs.',
  ],
  slots: ['All slots are taken by calls that are slow, hang or have crashed.', 'A reset does not free them.'],
}

/** For a lock without holders or waiters. It is almost always free, but requests that have timed out leave no waiter. */
export const UNUSED_LOCK_HINT: readonly string[] = [
  'If requests for it still time out, check the name and the prefix. Then look for',
  'an open transaction that called guard(): see docs/errors.md#an-open-transaction.',
]

/**
 * Replaces the hints above during a grace period, in which no queue moves. The store keeps a grant that its process does not use yet, so
 * that process seems to hold the lock.
 */
export function explainGracePeriod(period: GracePeriod): string {
  return `New locks wait, because ${describeGracePeriod(period)}. Until then, a waiting request may be listed as a holder.`
}

/**
 * Returns undefined if the queue is moving, or if the entries already show the reason: an owner, a leader, used quota or a pause.
 *
 * @param canGuard whether the store supports `guard()`
 */
export function getWaitReason(group: LockGroup, canGuard: boolean): WaitReason | undefined {
  if (isLimiter(group)) return hasStalledSlots(group, MIN_STALLED_MS) && hasFreeQuota(group) ? 'slots' : undefined

  const { held, pending } = group
  const [first] = pending
  if (first === undefined || getLimiterName(group) !== undefined) return undefined

  if (held.length === 0) {
    // guard() rejects a semaphore with several permits.
    const mayBeGuarded = canGuard && (first.limit ?? 1) === 1
    const hasWaited = (first.waitingMs ?? 0) >= MIN_BLOCKED_MS
    return mayBeGuarded && hasWaited ? 'transaction' : undefined
  }

  const hasRoomFor = createRoomCheck(held)
  if (hasRoomFor(first) || !held.every(isOld)) return undefined
  if (held.every(isReader)) return 'readers'
  if (pending.some(hasRoomFor)) return 'order'
  return held.every(isLongHoldExpected) ? undefined : 'holder'
}

/** Returns the lines that explain the result of {@link getWaitReason}, if any. */
export function getWaitHint(group: LockGroup, canGuard: boolean): readonly string[] {
  const reason = getWaitReason(group, canGuard)
  return reason === undefined ? [] : WAIT_HINTS[reason]
}

export const toSlotsName = (limiterName: string): string => `${limiterName}:concurrency`

/** Counts a limiter's concurrency slots, without those of the calls that wait for quota. */
function countRunningCalls(group: LockGroup): number {
  const waitingForQuota = group.pending.filter(({ name }) => name !== toSlotsName(group.name))
  return Math.max(0, getSlots(group).length - countRequests(waitingForQuota))
}

/** Whether the same running calls have had all concurrency slots of a limiter for at least `minMs`. */
export function hasStalledSlots(group: LockGroup, minMs: number): boolean {
  const concurrency = group.limiter?.concurrency
  const isOutOfSlots = concurrency !== undefined && countRunningCalls(group) >= concurrency
  return isOutOfSlots && getSinceLastStartMs(group.held) >= minMs
}

/** Returns a function that tells whether a request could hold the lock together with these holders. */
function createRoomCheck(held: readonly LockInfo[]): (request: LockInfo) => boolean {
  const usedPermits = held.reduce((sum, { permits }) => sum + permits, 0)
  return ({ mode, permits, limit }) => {
    if (mode === 'exclusive' || held[0]?.mode === 'exclusive') return false
    return limit === null || usedPermits + permits <= limit
  }
}

const getSlots = (group: LockGroup): LockInfo[] => group.held.filter(({ name }) => name === toSlotsName(group.name))
const isOld = ({ heldMs = 0 }: LockInfo): boolean => heldMs >= MIN_STALLED_MS
export const isLongHoldExpected = ({ owner, isLeader }: LockInfo): boolean => owner !== undefined || isLeader === true
const isReader = ({ mode, limit }: LockInfo): boolean => mode === 'shared' && limit === null
