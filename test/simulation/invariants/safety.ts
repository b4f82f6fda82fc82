/** The promises that hold in every failure. */

import { SPARE_TOKENS } from '../../../src/store/store.js'
import { type History, type Hold, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  formatMs,
  getGrantRequestedMs,
  getRelianceEndMs,
  getRoundTripMs,
  hasLostData,
  type Invariant,
  isSameLock,
  mayBeRevoked,
  mayTakeEffect,
  sharesName,
  TOLERANCE_MS,
} from './conditions.js'

/** A release that gets no reply for this long reports the lock as lost. */
const RELEASE_TIMEOUT_MS = 5_000
/** Durations are measured on clocks that drift. */
const MIN_RATE = 0.99

const isExclusive = ({ request, downgradedAtMs }: Hold, atMs: number): boolean => request.share === 'exclusive' && downgradedAtMs > atMs
const hasWorked = ({ startMs, endMs }: Hold): boolean => endMs > startMs

/** Returns the other holds of any of the names that started in this period. */
function getOtherHolds({ holds }: History, hold: Hold, fromMs: number, untilMs: number): Hold[] {
  return holds.filter(
    (other) =>
      other.startMs >= fromMs &&
      other.startMs <= untilMs &&
      !isSameLock(hold, other) &&
      sharesName(hold.request, other.request) &&
      hasWorked(other),
  )
}

export const SAFETY: Record<string, Invariant> = {
  *'mutual exclusion'(history) {
    for (const hold of history.holds.filter(hasWorked)) {
      const { startMs } = hold
      const exceedsLimit = (holds: Hold[]) =>
        holds.length > 1 && holds.reduce((sum, one) => sum + (isExclusive(one, startMs) ? 2 : Number(one.request.share) || 0), 0) > 1
      const active = [
        ...getOtherHolds(history, hold, 0, startMs).filter((other) => other.endMs > startMs && getRelianceEndMs(other) > startMs),
        hold,
      ]
      if (!exceedsLimit(active) || mayBeRevoked(history, hold, startMs)) continue
      const entitled = active.filter((one) => !mayBeRevoked(history, one, startMs))
      if (exceedsLimit(entitled)) yield [startMs, `${entitled.map(({ request }) => request.label).join(' and ')} hold the lock together`]
    }
  },

  *'no loss within the lease'(history) {
    for (const hold of history.holds) {
      const { lostAtMs, guaranteedUntilMs, releasedAtMs, request, lossReason } = hold
      // The package rounds the duration of each suspend up.
      const earlyMs = guaranteedUntilMs - lostAtMs - TOLERANCE_MS * (1 + request.caller.process.stalls.length)
      const isUnanswered = lostAtMs >= Math.min(releasedAtMs + MIN_RATE * RELEASE_TIMEOUT_MS, request.caller.closedAtMs)
      // A repeated release finds no lock. After a jump of the clock, the package cannot rule out that it had expired.
      const isUncertain = lostAtMs > releasedAtMs && request.caller.process.clockJumpsMs.some((atMs) => atMs < lostAtMs)
      if (earlyMs > 0 && !isUnanswered && !isUncertain && !mayBeRevoked(history, hold, lostAtMs))
        yield [lostAtMs, `${request.label} was guaranteed ${formatMs(earlyMs)} more. ${lossReason}`]
    }
  },

  *'token order'(history) {
    for (const later of history.holds.filter(hasWorked)) {
      for (const earlier of getOtherHolds(history, later, 0, later.startMs)) {
        if (earlier.token < later.token || isOrderLostWithData(history, earlier, later)) continue
        const isOrdered = [earlier, later].some(({ request }) => request.share === 'exclusive')
        // A holder whose lock was revoked before it started is in fact the earlier one.
        if (earlier.token === later.token || (isOrdered && !mayBeRevoked(history, later, later.startMs)))
          yield [later.startMs, `${later.request.label} has the token ${later.token}, after ${earlier.request.label} had ${earlier.token}`]
      }
    }
  },

  *'initial lease'({ holds }) {
    for (const { initialMs = NEVER, request, startMs, origin } of holds) {
      const { ttlMs, maxHoldMs } = request.options
      // A restored lock has only the rest of its maxHoldMs.
      if (initialMs < (2 / 3) * ttlMs && !(origin && maxHoldMs))
        yield [startMs, `${request.label} starts with ${formatMs(initialMs)} of ${ttlMs} ms`]
    }
  },

  *minHoldMs(history) {
    for (const hold of history.holds) {
      const { options, calledAtMs, label } = hold.request
      if (
        options.minHoldMs === undefined ||
        hold.origin ||
        hold.isTransferred ||
        hold.lostAtMs < NEVER ||
        !isExclusive(hold, hold.releasedAtMs)
      )
        continue
      // The store grants the lock before the holder starts, by at most what is missing from the initial lease.
      const stalledMs = getOverlapMs(hold.request.caller.process.stalls, calledAtMs, hold.endMs)
      const grantedAtMs =
        hold.request.names.length > 1 ? calledAtMs : Math.max(calledAtMs, hold.startMs - options.ttlMs + Number(hold.initialMs) - stalledMs)
      const [next] = getOtherHolds(history, hold, hold.startMs, grantedAtMs + MIN_RATE * options.minHoldMs - TOLERANCE_MS)
      if (next !== undefined && !mayBeRevoked(history, hold, next.startMs) && !mayBeRevoked(history, next, next.startMs))
        yield [
          next.startMs,
          `${next.request.label} starts ${formatMs(next.startMs - hold.startMs)} after ${label}, whose minHoldMs is ${options.minHoldMs}`,
        ]
    }
  },

  *maxHoldMs({ holds }) {
    for (const hold of holds) {
      const { maxHoldMs = NEVER, autoExtend, ttlMs } = hold.request.options
      const limitMs = autoExtend === false && !hold.isExtended ? ttlMs : maxHoldMs
      const endMs = getRelianceEndMs(hold)
      const heldMs = endMs - hold.startMs - getOverlapMs(hold.request.caller.process.freezes, hold.startMs, endMs)
      if (MIN_RATE * heldMs > limitMs + TOLERANCE_MS)
        yield [hold.endMs, `${hold.request.label} holds for ${formatMs(heldMs)}, with a limit of ${limitMs} ms`]
    }
  },

  *'one run per interval'(history) {
    for (const hold of history.holds) {
      const { options, calledAtMs, label, names } = hold.request
      if (names[0] !== 'job' || !hold.isReleased) continue
      const keepUntilMs = options.everyMs ? calledAtMs + MIN_RATE * 0.9 * options.everyMs : hold.endMs + MIN_RATE * Number(options.keepMs)
      const [next] = getOtherHolds(history, hold, hold.startMs, keepUntilMs - TOLERANCE_MS)
      if (next === undefined || [hold, next].some((one) => mayBeRevoked(history, one, next.startMs))) continue
      if (!history.calls.some((call) => call.method === 'forget' && mayTakeEffect(call, hold.endMs, next.startMs)))
        yield [next.startMs, `${next.request.label} runs ${formatMs(keepUntilMs - next.startMs)} before the result of ${label} expires`]
    }
  },

  *results({ requests, holds }) {
    for (const { method, result, error, settledAtMs, label, holds: own } of requests) {
      if (!['once', 'using'].includes(method) || error !== undefined || settledAtMs === NEVER) continue
      const run = own[0] ?? holds.find(({ request }) => request.label === result && request.names[0] === 'job')
      if (run === undefined || run.request.label !== result || run.hasFailed) yield [settledAtMs, `${label} resolves to ${result}`]
    }
  },

  *'guarded transactions'(history) {
    for (const { hold, endMs, isCommitted, hasLostUpdate } of history.transactions) {
      const { label, share } = hold.request
      if (!isCommitted || history.deletionsMs.some((atMs) => atMs <= endMs)) continue
      if (hasLostUpdate) yield [endMs, `the transaction of ${label} overwrites a guarded write that it has not seen`]
      const next = getOtherHolds(history, hold, 0, endMs).find(
        ({ token, request }) => token > hold.token && [share, request.share].includes('exclusive'),
      )
      if (next !== undefined) yield [endMs, `the transaction of ${label} commits after ${next.request.label} has started`]
    }
  },
}

/** After a deletion, tokens depend on the server's clock, as estimated when the lock is requested. */
function isOrderLostWithData(history: History, earlier: Hold, later: Hold): boolean {
  if (usesLostRange(history, earlier) || usesLostRange(history, later)) return true
  const requestedMs = getGrantRequestedMs(history, later)
  if (!hasLostData({ ...history, clockChanges: [] }, Math.min(requestedMs, getGrantRequestedMs(history, earlier)), later.startMs))
    return false
  return history.clockChanges.length > 0 || requestedMs - earlier.startMs < 100 + getRoundTripMs(history.participants)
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
