/** The promises that nothing fails or remains without a reason. */

import { inspect } from 'node:util'
import { type Call, type History, type Hold, type LimitedCall, type LockRequest, NEVER } from '../history.js'
import { APPLICATION_ERROR } from '../workload/holder.js'
import { TRANSACTION_LIFETIME_MS } from '../workload/transaction.js'
import { getOverlapMs } from '../world/world.js'
import {
  getRoundTripMs,
  getStepMs,
  hasLostData,
  type Invariant,
  isOnImpairedQuorum,
  isOrderly,
  isUndisturbed,
  MIN_RATE,
  mayBeRevoked,
  sharesName,
  suitsNetwork,
  TOLERANCE_MS,
} from './conditions.js'

/** A single attempt or a short wait can fail if the steps of a request take this many round trips. */
const ROUND_TRIPS_PER_REQUEST = 30

export const PROGRESS: Record<string, Invariant> = {
  *'no crash'({ crashes }) {
    for (const error of crashes) yield [NEVER, inspect(error)]
  },

  *'every promise settles'({ calls, scenario }) {
    for (const { settledAtMs, caller, label, method, calledAtMs, names, run } of calls as (Call & Partial<LockRequest>)[]) {
      if (settledAtMs < NEVER || !caller.process.isAlive) continue
      // A process that is too slow for its lease loses one concurrency slot after another, and reports that. Only `waitMs` ends its call.
      const keepsLosingSlots = caller.slotLossesMs.filter((atMs) => atMs > Math.max(calledAtMs, scenario.durationMs)).length > 1
      if (method === 'limiter.using' && keepsLosingSlots && !suitsNetwork(Math.min(...scenario.leasesMs), [caller])) continue
      // Likewise, an idempotent request starts over as long as it loses its first names before it has the last one.
      if (run?.isIdempotent && names.length > 1 && !suitsNetwork(run.ttlMs, [caller])) continue
      yield [NEVER, `${label} is pending`]
    }
  },

  *'nothing outlives close()'({ participants }) {
    for (const { process, link, closedAtMs } of participants) {
      const [timerCount, connectionCount] = [process.timers.size, link.connections.size]
      if (process.isAlive && closedAtMs < NEVER && timerCount + connectionCount > 0)
        yield [NEVER, `${process.name} has ${timerCount} timers and ${connectionCount} connections`]
    }
  },

  *'documented errors'(history) {
    for (const call of history.calls) {
      if (call.error !== undefined && !isErrorExpected(history, call))
        yield [call.settledAtMs, `${call.label} rejects: ${call.error.message}`]
    }
  },

  *'a healthy holder keeps its lock'(history) {
    for (const hold of history.holds) {
      const { request, startMs, lostAtMs, releasedAtMs, lossReason } = hold
      const { caller, options } = request
      if (lostAtMs >= releasedAtMs || options.autoExtend === false || options.maxHoldMs !== undefined) continue
      const isHealthy = suitsNetwork(getDecisiveLeaseMs(history, hold), [caller]) && isUndisturbed(history, [caller], startMs, lostAtMs)
      if (isHealthy && !mayBeRevoked(history, hold, lostAtMs) && !mayLackVotes(history, hold))
        yield [lostAtMs, `${request.label}: ${lossReason}`]
    }
  },

  *'guard() accepts a holder'(history) {
    for (const transaction of history.transactions) {
      const { hold, beganAtMs, calledAtMs, guardedAtMs, endMs } = transaction
      const { request } = hold
      const isHeld = Math.min(hold.lostAtMs, request.caller.closedAtMs, request.caller.process.killedAtMs) > endMs
      // The database rejects a snapshot from before the grant, and transactions that conflict with each other.
      const conflicts = history.transactions.some(
        (other) => other !== transaction && sharesName(other.hold.request, request) && other.calledAtMs < endMs && other.endMs > beganAtMs,
      )
      const isInTime = beganAtMs > hold.startMs && endMs - beganAtMs < TRANSACTION_LIFETIME_MS - 1_000
      if (guardedAtMs < NEVER || !isHeld || conflicts || !isInTime) continue
      if (isOrderly(history, beganAtMs, endMs) && !mayBeRevoked(history, hold, endMs))
        yield [calledAtMs, `guard() rejects ${request.label}`]
    }
  },
}

/** On a database, the renewals of another process stop waiting for a reservation before their own lease expires. The shortest lease counts. */
function getDecisiveLeaseMs({ scenario, holds }: History, { request, lostAtMs }: Hold): number {
  const { ttlMs } = request.options
  if (scenario.store === 'redis' || scenario.store === 'quorum') return ttlMs
  const renewing = holds
    .filter(({ startMs, releasedAtMs }) => startMs < lostAtMs && releasedAtMs > lostAtMs - ttlMs)
    .map((other) => other.request)
    .filter((other) => other.caller !== request.caller && other.options.autoExtend !== false && sharesName(other, request))
  return Math.min(ttlMs, ...renewing.map(({ options }) => options.ttlMs))
}

/** A bare majority may have granted the lock. If one of those servers fails before two renewals have restored the others, it is lost. */
function mayLackVotes(history: History, hold: Hold): boolean {
  const { minorityFaults, requests } = history
  const { request, startMs, longestLeaseMs } = hold.origin ?? hold
  const isContended = requests.some((other) => other !== request && sharesName(other, request) && other.calledAtMs < startMs + 1_000)
  return isContended && getOverlapMs(minorityFaults, 0, Math.min(hold.lostAtMs, hold.startMs + longestLeaseMs)) > 0
}

/** A request renews the names that it has, whatever its options. */
function mayLoseName(history: History, request: LockRequest): boolean {
  const { calledAtMs, settledAtMs } = request
  if (!isOrderly(history, calledAtMs, settledAtMs) || isOnImpairedQuorum(history, request)) return true
  return mayBeRevoked(history, { request }, settledAtMs)
}

/** Whether an idempotent attempt may have had a provisional lock during a call. One that was killed, or has failed to commit, leaves it. */
function mayBeAcquiring(history: History, attempt: LockRequest, call: Call): boolean {
  const { options, holds, error, caller, calledAtMs, settledAtMs } = attempt
  if (!options.idempotent || !sharesName(attempt, call) || calledAtMs > call.settledAtMs) return false
  const isKilled =
    settledAtMs === NEVER || (holds.length === 0 && (error?.code === 'LOCK_CLOSED' || caller.process.killedAtMs < call.settledAtMs))
  return isKilled || settledAtMs + getStepMs(history) > call.calledAtMs || !isUndisturbed(history, [caller], calledAtMs, settledAtMs)
}

/** A single attempt waits 12 seconds for other attempts of its owner. Any attempt gives up if its lease keeps expiring before the commit. */
function mayGiveUp(history: History, request: LockRequest): boolean {
  const { options, calledAtMs, settledAtMs, caller, run } = request
  const hasWaited = options.waitMs === 0 && settledAtMs - calledAtMs >= MIN_RATE * 12_000
  const isInTheWay = (other: LockRequest) => other !== request && mayBeAcquiring(history, other, request)
  return (hasWaited && run?.requests.some(isInTheWay) === true) || !suitsNetwork(options.ttlMs, [caller])
}

/** Whether an idempotent attempt may have waited for a name during a call, while its owner held a later one. */
function mayWaitOutOfOrder(attempt: LockRequest, call: Call): boolean {
  const { options, names, calledAtMs, settledAtMs, run } = attempt
  const isRepeated = run?.requests.some((other) => other !== attempt && other.calledAtMs < call.settledAtMs) === true
  return options.idempotent === true && names.length > 1 && isRepeated && calledAtMs < call.settledAtMs && settledAtMs > call.calledAtMs
}

function isErrorExpected(history: History, call: Call & Partial<LockRequest & LimitedCall>): boolean {
  const { error, caller, calledAtMs, settledAtMs, method, options, holds = [] } = call
  const isClosed = caller.closedAtMs <= settledAtMs
  const isLimited = (options ?? call).waitMs !== NEVER
  // guard() passes on the errors of the transaction, and has an invariant of its own.
  if (error === APPLICATION_ERROR || (method === 'guard' && !(error instanceof TypeError))) return true
  if (holds.length > 0 && method !== 'lead') {
    const isLoss = options?.throwIfLost ? error?.code === 'LOCK_LOST' : error?.name === 'AbortError'
    return isLoss && (isClosed || holds.some(({ lostAtMs }) => lostAtMs < NEVER))
  }
  // Without `idempotent`, a step can release what a pending request has got. The store may then refuse that request.
  const releasesPart = (release: Call) => sharesName(release, call) && release.calledAtMs < settledAtMs
  if (Object(error?.cause).kind === 'refused' && call.run?.isIdempotent === false && call.run.releases.some(releasesPart)) return true
  switch (error?.code) {
    case 'LOCK_CLOSED':
      return isClosed
    case 'LOCK_TIMEOUT':
      return isLimited
    case 'LOCK_DEADLOCK':
      return !isLimited && history.requests.some((attempt) => mayWaitOutOfOrder(attempt, call))
    case 'LOCK_LOST':
      return options === undefined || method === 'restore' || options.idempotent || (holds.length > 0 && options.throwIfLost === true)
    case 'LOCK_ONCE_FAILED':
      return history.holds.some(({ hasFailed, endMs }) => hasFailed && endMs <= settledAtMs)
    case 'LOCK_UNAVAILABLE': {
      // One of several names was lost while the request waited for the others.
      if (call.names.length > 1 && Object(error.cause).code === 'LOCK_LOST') return mayLoseName(history, call as LockRequest)
      if (method === 'restore' && call.run?.requests.some((attempt) => mayBeAcquiring(history, attempt, call))) return true
      if (options?.idempotent && mayGiveUp(history, call as LockRequest)) return true
      const isBlocked = ['steal', 'downgrade'].includes(method) && history.transactions.length > 0
      const isSlow = ROUND_TRIPS_PER_REQUEST * getRoundTripMs(history.participants) > Math.min(1_000, options?.ttlMs ?? NEVER)
      const hasFault =
        !isUndisturbed(history, history.participants, calledAtMs, settledAtMs) || hasLostData(history, calledAtMs, settledAtMs)
      // A new instance briefly waits for every server of a quorum.
      const isStarting = history.minorityFaults.length > 0 && settledAtMs < (caller.link.repliesMs[0] ?? NEVER) + TOLERANCE_MS
      // These renew a lock. See `mayLackVotes()`.
      const lacksVotes = (['restore', 'extend'].includes(method) || call.names.length > 1) && isOnImpairedQuorum(history, call)
      return isLimited && (isClosed || isBlocked || isSlow || hasFault || isStarting || lacksVotes)
    }
    default:
      return false
  }
}
