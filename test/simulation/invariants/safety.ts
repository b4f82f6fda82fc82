/** The promises that hold in every failure. */

import { SPARE_TOKENS } from '../../../src/store/store.js'
import { type History, type Hold, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  dependsOnWrongClock,
  formatMs,
  getGrantRequestedMs,
  getHolder,
  getOtherHolds,
  getReleaseCallMs,
  getRelianceEndMs,
  getRevocations,
  getRoundTripMs,
  getWaitEndMs,
  hasWorked,
  type Invariant,
  isOnImpairedQuorum,
  MIN_RATE,
  mayBeRevoked,
  SAMPLE_AGE_MS,
  sharesName,
  TOLERANCE_MS,
} from './conditions.js'
import { getOverlapExceptions } from './loss-limits.js'
import { applies, type Exceptions } from './tally.js'

/** A release that gets no reply for this long reports the lock as lost. */
const RELEASE_TIMEOUT_MS = 5_000

const isExclusive = ({ request, downgradedAtMs }: Hold, atMs: number): boolean => request.share === 'exclusive' && downgradedAtMs > atMs

function exceedsLimit(holds: readonly Hold[], atMs: number): boolean {
  const shares = new Map(holds.map((one) => [getHolder(one), isExclusive(one, atMs) ? 2 : Number(one.request.share) || 0]))
  return shares.size > 1 && [...shares.values()].reduce((sum, share) => sum + share) > 1
}

/** Yields each holder that starts while too many others count as holders. */
export function* findExcess(
  history: History,
  isCounted: (hold: Hold, atMs: number) => boolean,
  isExcused = (hold: Hold, atMs: number) => mayBeRevoked(history, hold, atMs),
): ReturnType<Invariant> {
  for (const hold of history.holds.filter(hasWorked)) {
    const { startMs } = hold
    const active = [...getOtherHolds(history, hold, 0, startMs).filter((other) => isCounted(other, startMs)), hold]
    if (!exceedsLimit(active, startMs) || isExcused(hold, startMs)) continue
    const entitled = active.filter((one) => !isExcused(one, startMs))
    if (exceedsLimit(entitled, startMs))
      yield [startMs, `${entitled.map(({ request }) => request.label).join(' and ')} hold the lock together`]
  }
}

export const isRelying = (hold: Hold, atMs: number): boolean => hold.endMs > atMs && getRelianceEndMs(hold) > atMs

function getRetentionExceptions({ origin, isTransferred, lostAtMs }: Hold): Exceptions {
  return { 'transferred lock': origin !== undefined || isTransferred, 'lost lock': lostAtMs < NEVER }
}

/** Whether a released lock must still be kept for its `minHoldMs`. */
function isRetained(history: History, hold: Hold, atMs: number): boolean {
  const { request, startMs, endMs, releasedAtMs, initialMs } = hold
  const { options, calledAtMs, names, caller } = request
  if (options.minHoldMs === undefined || releasedAtMs === NEVER || applies(getRetentionExceptions(hold))) return false
  // The store grants the lock before the holder starts, by at most what is missing from the initial lease.
  const stalledMs = getOverlapMs(caller.process.stalls, calledAtMs, endMs)
  // A grant is renewed while it waits for other names, or for the verification of an earlier holder in its process.
  const mayBeRenewed = names.length > 1 || isOnImpairedQuorum(history, request)
  const grantedAtMs = mayBeRenewed ? calledAtMs : Math.max(calledAtMs, startMs - options.ttlMs + Number(initialMs) - stalledMs)
  return atMs < grantedAtMs + MIN_RATE * options.minHoldMs - TOLERANCE_MS
}

export const SAFETY: Record<string, Invariant> = {
  /** A holder counts as excused even if only the end of its hold is. */
  'mutual exclusion'(history, tally) {
    for (const hold of history.holds.filter(hasWorked))
      tally.checks(getOverlapExceptions(history, hold, Math.max(hold.startMs, getRelianceEndMs(hold))))
    return findExcess(history, isRelying, (hold, atMs) => applies(getOverlapExceptions(history, hold, atMs)))
  },

  *'a lost lock stays lost'(history, tally) {
    for (const hold of history.holds) {
      const { startMs, checkedAtMs, guaranteedUntilMs, longestLeaseMs, request } = hold
      // A renewal that was sent after this time has succeeded.
      // A handle of an owner also sees the time that was added to a slow acquirer's lease, so its last reading is a second bound.
      const renewedAtMs = Math.min(guaranteedUntilMs - longestLeaseMs / MIN_RATE - TOLERANCE_MS, request.run ? checkedAtMs : NEVER)
      const next = getOtherHolds(history, hold, startMs, renewedAtMs).find(
        (other) => other.token > hold.token && [hold, other].some((one) => isExclusive(one, other.startMs)),
      )
      // A snapshot can bring a lock back.
      const mayReturn = history.partialLossesMs.some((atMs) => atMs > (next ?? hold).request.calledAtMs && atMs < guaranteedUntilMs)
      if (renewedAtMs >= startMs && tally.checks({ snapshot: mayReturn }) && next !== undefined)
        yield [renewedAtMs, `${request.label} is renewed after ${next.request.label} has held the lock`]
    }
  },

  *'no loss within the lease'(history, tally) {
    for (const hold of history.holds) {
      const { lostAtMs, guaranteedUntilMs, request, lossReason } = hold
      const releasedAtMs = getReleaseCallMs(hold)
      const { stalls, clockJumpsMs } = request.caller.process
      // The package rounds the duration of each suspend up. A jump of the clock within the resolution of the uptime adds to it.
      const earlyMs = guaranteedUntilMs - lostAtMs - TOLERANCE_MS * (1 + stalls.length + 3 * Math.min(stalls.length, clockJumpsMs.length))
      const isUnanswered = lostAtMs >= Math.min(releasedAtMs + MIN_RATE * RELEASE_TIMEOUT_MS, request.caller.closedAtMs)
      // A repeated release finds no lock. After a jump of the clock, the package cannot rule out that it had expired.
      const isUncertain = lostAtMs > releasedAtMs && clockJumpsMs.some((atMs) => atMs < lostAtMs)
      // Another handle of the lock can see a partial release, and remove the remaining votes before that release reaches them.
      const isOvertaken =
        lostAtMs > releasedAtMs &&
        history.scenario.store === 'quorum' &&
        (hold.origin !== undefined || hold.isTransferred || request.run !== undefined)
      const exceptions = {
        'unanswered release': isUnanswered,
        'release after a clock jump': isUncertain,
        'release overtaken by another handle': isOvertaken,
      }
      const isLost = lostAtMs < NEVER
      if (tally.checks(isLost ? exceptions : {}, getRevocations(history, hold, isLost ? lostAtMs : getRelianceEndMs(hold))) && earlyMs > 0)
        yield [lostAtMs, `${request.label} was guaranteed ${formatMs(earlyMs)} more. ${lossReason}`]
    }
  },

  *'token order'(history, tally) {
    for (const later of history.holds.filter(hasWorked)) {
      // A holder whose lock was revoked before it started is in fact the earlier one.
      const revocations = getRevocations(history, later, later.startMs)
      const earlierHolds = getOtherHolds(history, later, 0, later.startMs)
      // The cases are a holder's predecessor, and any earlier holder that is out of order.
      for (const earlier of earlierHolds.filter((one) => one.token >= later.token || one === earlierHolds.at(-1))) {
        const isOrdered = [earlier, later].some(({ request }) => request.share === 'exclusive')
        const isEqual = earlier.token === later.token
        if (!tally.checks(getTokenExceptions(history, earlier, later), isOrdered && !isEqual ? revocations : {})) continue
        if (isEqual || (isOrdered && earlier.token > later.token))
          yield [later.startMs, `${later.request.label} has the token ${later.token}, after ${earlier.request.label} had ${earlier.token}`]
      }
    }
  },

  *'initial lease'({ holds }, tally) {
    for (const hold of holds) {
      const { initialMs = NEVER, request, startMs, origin } = hold
      const { ttlMs, maxHoldMs } = request.options
      // Another step of the owner can release the lock between the resolution of a promise and its continuation.
      const isJustReleased = request.run?.releases.some(
        (call) =>
          call.caller === request.caller && sharesName(call, request) && call.calledAtMs <= startMs && call.calledAtMs > startMs - 1,
      )
      // A restored lock has only the rest of its maxHoldMs.
      const exceptions = {
        'Web Lock': initialMs === NEVER,
        'released by its owner': isJustReleased,
        'rolled back by its owner': isRolledBackAtStart(hold),
        'rest of maxHoldMs': Boolean(origin && maxHoldMs),
      }
      if (tally.checks(exceptions) && initialMs < (2 / 3) * ttlMs)
        yield [startMs, `${request.label} starts with ${formatMs(initialMs)} of ${ttlMs} ms`]
    }
  },

  *minHoldMs(history, tally) {
    const holds = history.holds.filter(({ request }) => request.options.minHoldMs !== undefined)
    for (const hold of holds)
      tally.checks(getRetentionExceptions(hold), getRevocations(history, hold, hold.startMs + Number(hold.request.options.minHoldMs)))
    if (holds.length > 0) yield* findExcess(history, (hold, atMs) => isRetained(history, hold, atMs) || isRelying(hold, atMs))
  },

  *maxHoldMs({ holds }, tally) {
    for (const hold of holds) {
      const { maxHoldMs = NEVER, autoExtend, ttlMs } = hold.request.options
      const limitMs = autoExtend === false && hold.extendedUntilMs === undefined && !hold.request.run ? ttlMs : maxHoldMs
      if (limitMs === NEVER) continue
      tally.checks()
      const endMs = getRelianceEndMs(hold)
      const heldMs = endMs - hold.startMs - tally.allow({ freeze: getOverlapMs(hold.request.caller.process.freezes, hold.startMs, endMs) })
      if (MIN_RATE * heldMs > limitMs + TOLERANCE_MS)
        yield [hold.endMs, `${hold.request.label} holds for ${formatMs(heldMs)}, with a limit of ${limitMs} ms`]
    }
  },

  *'guarded transactions'(history, tally) {
    for (const { hold, endMs, isCommitted, hasLostUpdate } of history.transactions) {
      const { label, share } = hold.request
      if (!isCommitted || !tally.checks({ 'lost data': history.deletionsMs.some((atMs) => atMs <= endMs) })) continue
      if (hasLostUpdate) yield [endMs, `the transaction of ${label} overwrites a guarded write that it has not seen`]
      const next = getOtherHolds(history, hold, 0, endMs).find(
        ({ token, request }) => token > hold.token && [share, request.share].includes('exclusive'),
      )
      if (next !== undefined) yield [endMs, `the transaction of ${label} commits after ${next.request.label} has started`]
    }
  },
}

/**
 * Without `idempotent`, restore() also finds the names that a pending request of the owner has got. If a step releases one of them, that
 * request releases the others and starts over. In the same process, that can happen between the resolution of restore() and its continuation.
 */
function isRolledBackAtStart({ request, startMs, lostAtMs }: Hold): boolean {
  const { run, method, caller } = request
  if (run === undefined || run.isIdempotent) return false

  const isLostAtStart = lostAtMs < startMs + 1
  if (method !== 'restore' || !isLostAtStart) return false

  const pendingRequests = run.requests
    .filter((other) => other.caller === caller && other.names.length > 1)
    .filter((other) => other.calledAtMs < startMs && getWaitEndMs(other) > startMs)
  const releasesOfOtherNames = run.releases.filter((release) => release.calledAtMs <= startMs && !sharesName(release, request))
  return pendingRequests.some((pending) => releasesOfOtherNames.some((release) => release.calledAtMs > pending.calledAtMs))
}

/** After a deletion, tokens depend on the server's clock, as estimated when the lock is requested. */
function getTokenExceptions(history: History, earlier: Hold, later: Hold): Exceptions {
  const { scenario, partialLossesMs, deletionsMs, participants } = history
  if (partialLossesMs.length + deletionsMs.length === 0) return {}
  const requestedMs = getGrantRequestedMs(history, later)
  const fromMs = Math.min(requestedMs, getGrantRequestedMs(history, earlier))
  const isBetween = (atMs: number) => atMs >= fromMs && atMs <= later.startMs
  // One Redis server reads its own clock when it grants the lock.
  const readAtMs = scenario.store === 'redis' ? later.startMs : requestedMs
  return {
    'lost data and a clock that is behind':
      [...partialLossesMs, ...deletionsMs].some(isBetween) && mayClockBeBehind(history, requestedMs, later.startMs),
    'spare tokens of a lost grant': usesLostRange(history, earlier) || usesLostRange(history, later),
    'lost data and an early request': deletionsMs.some(isBetween) && readAtMs - earlier.startMs < 100 + getRoundTripMs(participants),
    'lost data and a late reading of the clock':
      deletionsMs.some(isBetween) && readAtMs - earlier.startMs < getClockLagMs(history, later, requestedMs),
  }
}

/**
 * If a database's reading of its clock reaches a process late, the estimate of that process is behind by the delay until its next reading.
 * Returns the longest delay that can still have this effect on the holder's request.
 */
function getClockLagMs({ scenario }: History, { request }: Hold, requestedMs: number): number {
  if (scenario.store === 'redis' || scenario.store === 'quorum') return 0

  const { disturbances } = request.caller.process
  const recent = disturbances.filter(({ untilMs }) => untilMs > requestedMs - SAMPLE_AGE_MS && untilMs <= requestedMs)
  return Math.max(0, ...recent.map(({ fromMs, untilMs }) => untilMs - fromMs))
}

/** Whether the clock that tokens come from may, in this period, be behind a time that it has shown before. */
function mayClockBeBehind(history: History, fromMs: number, untilMs: number): boolean {
  const { scenario, clockChanges } = history
  if (scenario.store === 'quorum') return dependsOnWrongClock(history)
  // On a database, a process's estimate is also behind a clock that was just set forward.
  const lagMs = scenario.store === 'redis' ? 0 : SAMPLE_AGE_MS
  const caughtUpAtMs = clockChanges
    .filter(({ atMs, byMs }) => atMs < untilMs && (byMs < 0 || lagMs > 0))
    .reduce((endMs, { atMs, byMs }) => Math.max(endMs, atMs) + Math.max(0, -byMs), -NEVER)
  return caughtUpAtMs + lagMs > fromMs
}

/** If the clock was also set back, the spare tokens of a deleted grant are larger than the store's, and its process still uses them. */
function usesLostRange({ holds, deletionsMs, clockChanges }: History, { request, token, startMs }: Hold): boolean {
  const isLost = (other: Hold) =>
    other.request.caller === request.caller &&
    sharesName(other.request, request) &&
    Math.abs(token - other.token) <= SPARE_TOKENS &&
    deletionsMs.some((atMs) => atMs > other.request.calledAtMs && atMs < startMs)
  return request.share !== 'exclusive' && clockChanges.some(({ atMs, byMs }) => byMs < 0 && atMs < startMs) && holds.some(isLost)
}
