/** The promises that nothing fails or remains without a reason. */

import { inspect } from 'node:util'
import { type Call, type GuardedTransaction, type History, type Hold, type LimitedCall, type LockRequest, NEVER } from '../history.js'
import { APPLICATION_ERROR } from '../workload/holder.js'
import { TRANSACTION_LIFETIME_MS } from '../workload/transaction.js'
import {
  getDisorder,
  getRevocations,
  getRoundTripMs,
  getStepMs,
  hasLostData,
  type Invariant,
  isUndisturbed,
  MIN_RATE,
  mayBeInGracePeriod,
  sharesName,
  suitsNetwork,
  TOLERANCE_MS,
} from './conditions.js'
import { applies, type Exceptions } from './tally.js'
import { mayBeSplitByExpiry, mayLackVotes } from './votes.js'

/** A single attempt or a short wait can fail if the steps of a request take this many round trips. */
const ROUND_TRIPS_PER_REQUEST = 30

export const PROGRESS: Record<string, Invariant> = {
  *'no crash'({ crashes }, tally) {
    tally.checks()
    for (const error of crashes) yield [NEVER, inspect(error)]
  },

  *'every promise settles'({ calls, scenario }, tally) {
    for (const { settledAtMs, caller, label, method, calledAtMs, names, run } of calls as (Call & Partial<LockRequest>)[]) {
      if (settledAtMs === NEVER && !caller.process.isAlive) continue
      // A process that is too slow for its lease loses one concurrency slot after another, and reports that. Only `waitMs` ends its call.
      const keepsLosingSlots = caller.slotLossesMs.filter((atMs) => atMs > Math.max(calledAtMs, scenario.durationMs)).length > 1
      const isChecked = tally.checks({
        'too slow for its slot': method === 'limiter.using' && keepsLosingSlots && !suitsNetwork(Math.min(...scenario.leasesMs), [caller]),
        // Likewise, an idempotent request starts over as long as it loses its first names before it has the last one.
        'too slow for several names': run?.isIdempotent && names.length > 1 && !suitsNetwork(run.ttlMs, [caller]),
      })
      if (isChecked && settledAtMs === NEVER) yield [NEVER, `${label} is pending`]
    }
  },

  *'nothing outlives close()'({ participants }, tally) {
    for (const { process, link, closedAtMs } of participants) {
      const [timerCount, connectionCount] = [process.timers.size, link.connections.size]
      if (process.isAlive && closedAtMs < NEVER && tally.checks() && timerCount + connectionCount > 0)
        yield [NEVER, `${process.name} has ${timerCount} timers and ${connectionCount} connections`]
    }
  },

  *'documented errors'(history, tally) {
    for (const call of history.calls) {
      if (call.error !== undefined && tally.checks(getErrorExceptions(history, call)) && !isErrorExpected(history, call))
        yield [call.settledAtMs, `${call.label} rejects: ${call.error.message}`]
    }
  },

  *'a lost lock is no success'(history, tally) {
    for (const hold of history.holds) {
      const { request, lostAtMs, lossReason } = hold
      const hasCallback = /using|once/i.test(request.method)
      // Without a reply to the release, the lease was still valid when the work ended.
      const isLost = lostAtMs <= request.settledAtMs && lossReason?.includes('did not respond to the release') === false
      if (!hasCallback || !isLost || request.settledAtMs === NEVER || !rejectsAfterLoss(request)) continue

      const hasCaughtLoss = request.options.throwIfLost === undefined && mayHaveCaughtLoss(history, hold)
      if (tally.checks({ 'caught from a method': hasCaughtLoss }) && request.error === undefined) {
        yield [request.settledAtMs, `${request.label} resolves after its loss: ${lossReason}`]
      }
    }
  },

  *'a healthy holder keeps its lock'(history, tally) {
    const afterMinorityFault = tally.getPart("after a fault of a quorum's minority")
    for (const hold of history.holds) {
      const { request, startMs, lostAtMs, releasedAtMs, lossReason } = hold
      const { caller, options } = request
      if (options.autoExtend === false || options.maxHoldMs !== undefined) continue
      const endMs = Math.min(lostAtMs, releasedAtMs, caller.process.killedAtMs)
      const unhealthy = {
        'lease too short for the network': !suitsNetwork(getDecisiveLeaseMs(history, hold, endMs), [caller]),
        'lease too short for several locks': isTooShortForSeveralLocks(history, hold, endMs),
        'recent fault': !isUndisturbed(history, [caller], startMs, endMs),
        ...getRevocations(history, hold, endMs),
      }
      const votes = { 'bare majority': mayLackVotes(history, hold, endMs) }
      if (!applies(unhealthy) && hasMinorityFailed(history, endMs)) afterMinorityFault.checks(votes)
      if (tally.checks(unhealthy, votes) && lostAtMs < releasedAtMs) yield [lostAtMs, `${request.label}: ${lossReason}`]
    }
  },

  *'guard() accepts a holder'(history, tally) {
    for (const transaction of history.transactions) {
      const { hold, beganAtMs, calledAtMs, guardedAtMs, endMs } = transaction
      const { request } = hold
      const isHeld = Math.min(hold.lostAtMs, request.caller.closedAtMs, request.caller.process.killedAtMs) > endMs
      // The database rejects a snapshot from before the grant, and transactions that conflict with each other.
      // Those of two readers conflict only on MongoDB.
      const excludes = (other: LockRequest) =>
        sharesName(other, request) && (history.scenario.store === 'mongodb' || [other.share, request.share].includes('exclusive'))
      const conflicts = history.transactions.some(
        (other) => other !== transaction && excludes(other.hold.request) && other.calledAtMs < endMs && other.endMs > beganAtMs,
      )
      const isInTime = beganAtMs > hold.startMs && endMs - beganAtMs < TRANSACTION_LIFETIME_MS - 1_000
      if (!isHeld) continue
      const exceptions = {
        'conflicting transaction': conflicts,
        'old snapshot': !isInTime,
        'overtaken handoff': meetsOvertakenHandoff(history, transaction),
      }
      if (tally.checks(exceptions, getDisorder(history, beganAtMs, endMs), getRevocations(history, hold, endMs)) && guardedAtMs === NEVER)
        yield [calledAtMs, `guard() rejects ${request.label}`]
    }
  },
}

/**
 * A process that passes a lock on first writes its guard record. If a reader has joined since that process read the lock, the handoff fails,
 * but the write remains. MongoDB then reports a write conflict to the reader's open transaction, which `withTransaction()` would retry.
 */
function meetsOvertakenHandoff(
  { scenario, guardRevocations, participants }: History,
  { hold, beganAtMs, endMs }: GuardedTransaction,
): boolean {
  const { share, names, caller } = hold.request
  if (scenario.store !== 'mongodb' || share === 'exclusive') return false

  // The reply to a read from before the grant can arrive after the reader has started.
  const unawareUntilMs = hold.startMs + getRoundTripMs(participants)
  return guardRevocations.some(({ key, process, sentAtMs, writtenAtMs }) => {
    const isSameLock = names.some((name) => key === `${name}\tguard`)
    const isUnawareOfReader = process !== caller.process && sentAtMs < unawareUntilMs
    const isDuringTransaction = writtenAtMs > beganAtMs && writtenAtMs < endMs
    return isSameLock && isUnawareOfReader && isDuringTransaction
  })
}

function hasMinorityFailed({ minorityFaults, failuresMs }: History, untilMs: number): boolean {
  return minorityFaults.some(({ fromMs }) => fromMs < untilMs) || failuresMs.some((atMs) => atMs < untilMs)
}

/** On a database, the renewals of another process stop waiting for a reservation before their own lease expires. The shortest lease counts. */
function getDecisiveLeaseMs({ scenario, holds }: History, { request }: Hold, atMs: number): number {
  const { ttlMs } = request.options
  if (scenario.store === 'redis' || scenario.store === 'quorum') return ttlMs
  const renewing = holds
    .filter(({ startMs, releasedAtMs }) => startMs < atMs && releasedAtMs > atMs - ttlMs)
    .map((other) => other.request)
    .filter((other) => other.caller !== request.caller && other.options.autoExtend !== false && sharesName(other, request))
  return Math.min(ttlMs, ...renewing.map(({ options }) => options.ttlMs))
}

/** On a database, the updates of a process's locks take turns, so the manual asks for twice the lease if it uses several at once. */
function isTooShortForSeveralLocks(history: History, hold: Hold, atMs: number): boolean {
  const { scenario, requests } = history
  const { caller, options } = hold.request
  if (scenario.store === 'redis' || scenario.store === 'quorum') return false
  if (suitsNetwork(getDecisiveLeaseMs(history, hold, atMs) / 2, [caller])) return false

  const isInUse = ({ calledAtMs, settledAtMs, holds }: LockRequest) =>
    calledAtMs < atMs && Math.max(settledAtMs, ...holds.map(({ releasedAtMs }) => releasedAtMs)) > atMs - options.ttlMs
  const ownRequests = requests.filter((request) => request.caller === caller && isInUse(request))
  return new Set(ownRequests.flatMap(({ names }) => names)).size > 1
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

/** Whether one of several names was lost while the request waited for the others. */
const hasLostName = ({ names, error }: Call): boolean => names.length > 1 && Object(error?.cause).code === 'LOCK_LOST'

/** Why a call may fail with an error that its arguments do not explain. */
function getErrorExceptions(history: History, call: Call & Partial<LockRequest & LimitedCall>): Exceptions {
  const { error, caller, calledAtMs, settledAtMs, method, options, holds = [], run } = call
  const request = call as LockRequest
  if (holds.length > 0 && method !== 'lead') return {}
  // Without `idempotent`, a step can release what a pending request has got. The store may then refuse that request.
  const releasesPart = (release: Call) => sharesName(release, call) && release.calledAtMs < settledAtMs
  if (Object(error?.cause).kind === 'refused' && run?.isIdempotent === false && run.releases.some(releasesPart))
    return { 'released by its owner': true }
  if (error?.code !== 'LOCK_UNAVAILABLE') return {}
  // These renew a lock. A request renews the names that it has, whatever its options.
  const renewed = call.renews ?? (method === 'restore' || (options !== undefined && call.names.length > 1) ? { request } : undefined)
  const lacksVotes = renewed !== undefined && mayLackVotes(history, renewed, settledAtMs)
  if (hasLostName(call)) {
    const disorder = getDisorder(history, calledAtMs, settledAtMs)
    return applies(disorder) ? disorder : { ...getRevocations(history, { request }, settledAtMs), 'bare majority': lacksVotes }
  }
  const attempts = {
    'rival attempt': method === 'restore' && run?.requests.some((attempt) => mayBeAcquiring(history, attempt, call)),
    'attempt that gives up': options?.idempotent && mayGiveUp(history, request),
  }
  if ((options ?? call).waitMs === NEVER) return attempts
  return {
    ...attempts,
    'guarded transaction': ['steal', 'downgrade'].includes(method) && history.transactions.length > 0,
    'slow network': ROUND_TRIPS_PER_REQUEST * getRoundTripMs(history.participants) > Math.min(1_000, options?.ttlMs ?? NEVER),
    'recent fault': !isUndisturbed(history, history.participants, calledAtMs, settledAtMs),
    'lost data': hasLostData(history, calledAtMs, settledAtMs),
    'grace period': mayBeInGracePeriod(history, calledAtMs, settledAtMs),
    // A new instance briefly waits for every server of a quorum.
    'new instance': hasMinorityFailed(history, settledAtMs) && settledAtMs < (caller.link.repliesMs[0] ?? NEVER) + TOLERANCE_MS,
    'bare majority': lacksVotes,
    'expiry while a server is down': method === 'restore' && mayBeSplitByExpiry(history, request),
  }
}

/** Whether a request with a callback rejects with `LOCK_LOST` if it has lost its lock. */
function rejectsAfterLoss({ method, options, holds }: LockRequest): boolean {
  const isUsing = method === 'using' || method === 'tryUsing'
  return options.throwIfLost ?? (isUsing && !holds.some(({ hasHandledLoss }) => hasHandledLoss))
}

/** Whether a method of the lock may have thrown the loss to the holder. The history does not tell the holders of a process apart. */
function mayHaveCaughtLoss({ calls }: History, { request, startMs, releasedAtMs }: Hold): boolean {
  const isDuringHold = ({ calledAtMs }: Call) => calledAtMs >= startMs && calledAtMs <= releasedAtMs
  const isMethodOfLock = (call: Call) => ['extend', 'downgrade', 'serialize'].includes(call.method) && sharesName(call, request)
  return calls.some(
    (call) => call.error?.code === 'LOCK_LOST' && call.caller === request.caller && isMethodOfLock(call) && isDuringHold(call),
  )
}

function isErrorExpected(history: History, call: Call & Partial<LockRequest & LimitedCall>): boolean {
  const { error, caller, settledAtMs, method, options, holds = [] } = call
  const isClosed = caller.closedAtMs <= settledAtMs
  const isLimited = (options ?? call).waitMs !== NEVER
  // guard() passes on the errors of the transaction, and has an invariant of its own.
  if (error === APPLICATION_ERROR || (method === 'guard' && !(error instanceof TypeError))) return true
  if (holds.length > 0 && method !== 'lead') {
    const isLoss = rejectsAfterLoss(call as LockRequest) ? error?.code === 'LOCK_LOST' : error?.name === 'AbortError'
    return isLoss && (isClosed || holds.some(({ lostAtMs }) => lostAtMs < NEVER))
  }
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
    case 'LOCK_UNAVAILABLE':
      return isLimited && isClosed && !hasLostName(call)
    default:
      return false
  }
}
