/** The documented time limits. Time during which a process is stalled does not count. */

import { type Call, type History, type Hold, type LockRequest, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  formatMs,
  getRelianceEndMs,
  getRoundTripMs,
  getRunningMs,
  getStepMs,
  getWaitEndMs,
  hasLostData,
  type Invariant,
  isOnImpairedQuorum,
  isUndisturbed,
  MIN_RATE,
  mayBeInGracePeriod,
  mayBeRevoked,
  POLL_MS,
  sharesName,
  TOLERANCE_MS,
  TURN_LEASE_MS,
} from './conditions.js'

/** How long a request waits for the first response about a name, for the list of holders, and for each step after a grant. */
const FIRST_RESPONSE_MS = 250
const HOLDER_LOOKUP_MS = 100
const STEP_MS = 1_000
/** A skipped call of a scheduled job waits this long for the check whether its cached result has a longer interval. */
const INTERVAL_CHECK_MS = 2_000
/** A single attempt ends after this long without a response, if the connection was in use. */
export const SILENCE_LIMIT_MS = 2_000
/** An idempotent attempt does not watch for silence while it waits for its turn or for the release of it, each time for at most this long. */
const TURN_WAIT_MS = 1_000
/** Nor does it while it starts over: it releases its provisional locks, and pauses. */
const NEXT_ROUND_MS = 1_500
const CLOSE_SILENCE_LIMIT_MS = 1_500
const IN_USE_MS = 9_000
/** A holder that does not poll subscribes to notifications this long after its process's first lock. */
const SUBSCRIBE_DELAY_MS = 100
/** Two seconds, measured in steps, from the first request that fails. */
const UNREACHABLE_WARNING_MS = 2_500
const MAX_RECONNECT_DELAY_MS = 1_000
/** A quorum counts as unreachable after this long without a majority, so a request need not wait for a first response. */
const MAX_QUORUM_ROUND_TRIP_MS = 500

export const TIME_LIMITS: Record<string, Invariant> = {
  *waitMs(history, tally) {
    for (const request of history.requests.filter(({ options }) => options.waitMs > 0 && options.waitMs < NEVER)) {
      const { caller, calledAtMs, label, error, options } = request
      const endMs = getWaitEndMs(request)
      const isLate = getRunningMs(caller, calledAtMs, endMs) > getWaitLimitMs(history, request) + TOLERANCE_MS
      const isSlowQuorum = history.scenario.store === 'quorum' && getRoundTripMs([caller]) > MAX_QUORUM_ROUND_TRIP_MS
      const isUnanswered =
        error?.code === 'LOCK_UNAVAILABLE' && caller.closedAtMs > endMs && !isSlowQuorum && isUndisturbed(history, [caller], 0, endMs)
      const isPaused = isUnanswered && mayBeInGracePeriod(history, calledAtMs, endMs)
      const responseMs = isPaused ? Math.min(options.waitMs, FIRST_RESPONSE_MS) : FIRST_RESPONSE_MS
      const minMs = error?.code === 'LOCK_TIMEOUT' ? options.waitMs : isUnanswered && !Object(error.cause).code ? responseMs : 0
      const isEarly = endMs - calledAtMs < MIN_RATE * minMs - TOLERANCE_MS * caller.process.stalls.length
      tally.checks()
      tally.allow({
        'early failure on a slow quorum': Number(isSlowQuorum),
        'early failure after a fault': Number(error?.code === 'LOCK_UNAVAILABLE' && !isSlowQuorum && !isUnanswered),
        'stalled process': getOverlapMs(caller.process.stalls, calledAtMs, endMs),
      })
      if (isLate || isEarly) yield [endMs, `${label} waits ${formatMs(endMs - calledAtMs)} with a waitMs of ${options.waitMs}`]
    }
  },

  *signal(history, tally) {
    for (const request of history.requests) {
      const endMs = getWaitEndMs(request)
      if (request.abortedAtMs >= endMs || !tally.checks({ 'commit during a fault': getCommitMs(history, request) === NEVER })) continue
      // A request that has already timed out looks up the holders.
      const limitMs =
        TOLERANCE_MS +
        getRollbackMs(request) +
        getCommitMs(history, request) +
        (request.options.waitMs < NEVER ? getLookupMs(request, endMs) : 0)
      if (getRunningMs(request.caller, request.abortedAtMs, endMs) > limitMs)
        yield [endMs, `${request.label} waits ${formatMs(endMs - request.abortedAtMs)} after its signal has aborted`]
    }
  },

  *'single attempt'(history, tally) {
    for (const request of history.requests.filter(({ options, method }) => options.waitMs === 0 && method !== 'restore')) {
      const { caller, calledAtMs, label } = request
      const endMs = getWaitEndMs(request)
      const wasInUse = request.lastReplyAtMs > calledAtMs - IN_USE_MS
      const decidedAtMs =
        calledAtMs + getRunningMs(caller, calledAtMs, endMs) - getRollbackMs(request) - HOLDER_LOOKUP_MS - getGraceMs(request, endMs)
      const { idempotent } = request.options
      // An idempotent attempt starts over if it loses its turn, with the data or because the turn's lease has expired.
      const firstRoundEndMs = calledAtMs + (hasLostData(history, calledAtMs, endMs) ? 0 : MIN_RATE * TURN_LEASE_MS - TOLERANCE_MS)
      const limitMs = SILENCE_LIMIT_MS + tally.allow({ 'turn of an idempotent request': idempotent ? TURN_WAIT_MS : 0 })
      const nextRoundMs = tally.allow({ 'lost turn': idempotent && firstRoundEndMs < decidedAtMs ? NEXT_ROUND_MS : 0 })
      const isLate =
        outlastsSilence(request, calledAtMs, Math.min(firstRoundEndMs, decidedAtMs), limitMs) ||
        outlastsSilence(request, calledAtMs, decidedAtMs, limitMs + nextRoundMs)
      if (tally.checks({ 'unused connection': !wasInUse }) && isLate)
        yield [endMs, `${label} waits ${formatMs(endMs - calledAtMs)} for a silent server`]
    }
  },

  *'release and close'({ calls }, tally) {
    for (const call of calls) {
      const { caller, calledAtMs, settledAtMs, limitMs = NEVER, label, method } = call
      if (limitMs === NEVER) continue
      tally.checks()
      const lateMs = getRunningMs(caller, calledAtMs, settledAtMs) - limitMs - tally.allow({ stall: getGraceMs(call, settledAtMs) })
      const dueMs = Math.min(settledAtMs, caller.process.killedAtMs) - lateMs
      const silenceMs = method === 'close' ? CLOSE_SILENCE_LIMIT_MS : SILENCE_LIMIT_MS
      tally.allow({ 'in line behind other requests': lateMs - TOLERANCE_MS })
      if (lateMs > TOLERANCE_MS && outlastsSilence(call, dueMs - silenceMs, settledAtMs, silenceMs))
        yield [settledAtMs, `${label} takes ${formatMs(settledAtMs - calledAtMs)}, with a limit of ${limitMs} ms`]
    }
  },

  *'notice of a forced release'(history, tally) {
    for (const call of history.calls.filter(({ method, error }) => method === 'forceRelease' && error === undefined)) {
      for (const { request, startMs, endMs, origin } of history.holds) {
        const { caller, label } = request
        const lateMs = getRunningMs(caller, call.settledAtMs, endMs)
        if (startMs > call.calledAtMs || Math.min(endMs, caller.process.killedAtMs) < call.calledAtMs || !sharesName(call, request))
          continue
        const isChecked = tally.checks({
          'impaired quorum': isOnImpairedQuorum(history, call),
          'recent fault': !isUndisturbed(history, history.participants, startMs, endMs),
          'lost data': hasLostData(history, request.calledAtMs, endMs),
        })
        // The holder's check shares its turn with the writes of local waiters, which compete with other processes.
        const hasLocalWaiter = history.requests.some(
          (other) =>
            other.caller === caller && sharesName(other, request) && other.calledAtMs < endMs && getWaitEndMs(other) > call.settledAtMs,
        )
        const polls = origin !== undefined || request.run !== undefined || ['mysql', 'mongodb'].includes(history.scenario.store)
        const limitMs = (polls ? POLL_MS : SUBSCRIBE_DELAY_MS) + (hasLocalWaiter ? 10 : 4) * getRoundTripMs(history.participants)
        if (isChecked && lateMs > limitMs + TOLERANCE_MS) yield [endMs, `${label} works for ${formatMs(lateMs)} after ${call.label}`]
      }
    }
  },

  *'warning of an outage'(history, tally) {
    const { outages, serverFaults, requests, scenario } = history
    // On Redis, a request fails with the next attempt to connect.
    const limitMs = UNREACHABLE_WARNING_MS + (scenario.store === 'redis' || scenario.store === 'quorum' ? MAX_RECONNECT_DELAY_MS : 0)
    for (const request of requests) {
      const { caller, calledAtMs, label } = request
      const dueMs = calledAtMs + limitMs + 4 * getRoundTripMs([caller])
      const isInOutage = outages.some(({ fromMs, untilMs }) => fromMs < calledAtMs && dueMs < untilMs)
      if (!isInOutage || getWaitEndMs(request) < dueMs || request.options.waitMs < NEVER) continue
      // The limit does not include the round trips of a slow server.
      const isSlow =
        getOverlapMs(
          serverFaults.filter(({ isDown }) => !isDown),
          calledAtMs,
          dueMs,
        ) > 0
      // In a grace period, a request is refused without asking the store.
      const hasWarnedOfPause = caller.warnings.some(({ code, atMs }) => code === 'GRACE_PERIOD' && atMs <= dueMs)
      const isChecked = tally.checks({
        'fault of the process': getOverlapMs(caller.process.disturbances, 0, dueMs) > 0,
        'fault of a server': isSlow,
        'warned of a grace period': hasWarnedOfPause && mayBeInGracePeriod(history, calledAtMs, dueMs),
      })
      if (!isChecked) continue
      if (!caller.warnings.some(({ code, atMs }) => code === 'UNREACHABLE' && atMs <= dueMs))
        yield [dueMs, `${label} waits without a warning`]
    }
  },
}

/** An idempotent attempt releases its provisional locks, and then its turns. */
function getRollbackMs({ names, options }: LockRequest): number {
  return options.idempotent ? 2 * STEP_MS : names.length > 1 ? STEP_MS : 0
}

/** An idempotent attempt completes a commit that it has begun, whatever its signal says. */
function getCommitMs(history: History, request: LockRequest): number {
  if (!request.options.idempotent) return 0
  return isUndisturbed(history, history.participants, request.calledAtMs, getWaitEndMs(request)) ? getStepMs(history) : NEVER
}

function getLookupMs(request: LockRequest, endMs: number): number {
  return HOLDER_LOOKUP_MS + Math.min(HOLDER_LOOKUP_MS, getGraceMs(request, endMs))
}

/** A lock that was granted has more time. If its renewal fails, the request makes a second attempt. */
function getWaitLimitMs(history: History, request: LockRequest): number {
  const { names, options, holds, calledAtMs } = request
  const responseMs = names.length * FIRST_RESPONSE_MS
  const endMs = getWaitEndMs(request)
  const rejectedAfterMs =
    Math.max(options.waitMs, FIRST_RESPONSE_MS) + responseMs - FIRST_RESPONSE_MS + getRollbackMs(request) + getLookupMs(request, endMs)
  const isBlocking = (hold: Hold) =>
    sharesName(hold.request, request) &&
    hold.request.share === 'exclusive' &&
    !(options.idempotent && hold.request.run === request.run) &&
    hold.startMs < calledAtMs &&
    Math.min(getRelianceEndMs(hold), hold.downgradedAtMs) > endMs &&
    !mayBeRevoked(history, hold, endMs)
  const isInOutage = history.outages.some(({ fromMs, untilMs }) => fromMs < calledAtMs && endMs < untilMs)
  if (holds.length === 0 && (isInOutage || history.holds.some(isBlocking))) return rejectedAfterMs
  const confirmationMs = names.length > 1 ? STEP_MS : 0
  const grantedAfterMs = rejectedAfterMs + confirmationMs + STEP_MS + responseMs + confirmationMs
  return checksInterval(request) ? Math.max(grantedAfterMs, rejectedAfterMs + INTERVAL_CHECK_MS) : grantedAfterMs
}

/** Whether a scheduled job has received a cached value. Unlike the result of a job that returns nothing, a value does not show its interval. */
function checksInterval({ options, holds, result }: LockRequest): boolean {
  return options.everyMs !== undefined && holds.length === 0 && result !== undefined
}

/** The time that a call gets to read its reply after a stall. A stall while the timer is being set looks like one at its end. */
function getGraceMs({ caller, calledAtMs }: Call, untilMs: number): number {
  return Math.min(STEP_MS, getOverlapMs(caller.process.stalls, calledAtMs, untilMs))
}

/** Whether the process ran for longer than the limit without a reply, and without a stall. */
export function outlastsSilence({ caller }: Call, fromMs: number, untilMs: number, limitMs = SILENCE_LIMIT_MS): boolean {
  const { repliesMs, majoritiesMs } = caller.link
  const eventsMs = [...repliesMs, ...majoritiesMs, ...caller.process.stalls.map((stall) => stall.untilMs)].sort((a, b) => a - b)
  const timesMs = [fromMs, ...eventsMs.filter((atMs) => atMs > fromMs && atMs < untilMs)]
  return timesMs.some((atMs, i) => getRunningMs(caller, atMs, timesMs[i + 1] ?? untilMs) > 1.01 * limitMs + TOLERANCE_MS)
}
