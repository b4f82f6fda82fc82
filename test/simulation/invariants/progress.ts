/** The promises that requests are served, in order, and that nothing fails or remains without a reason. */

import { inspect } from 'node:util'
import { type Call, type History, type LockRequest, NEVER } from '../history.js'
import { APPLICATION_ERROR } from '../workload/holder.js'
import type { Period } from '../world/world.js'
import {
  formatMs,
  getRoundTripMs,
  getWaitEndMs,
  hasLostData,
  type Invariant,
  isUndisturbed,
  mayBeRevoked,
  sharesName,
} from './conditions.js'

/** A waiter's poll, and the longest reservation of a killed process. */
const POLL_MS = 2_000
/** "Far less than ttlMs": a lease must last for this many round trips. */
const ROUND_TRIPS_PER_LEASE = 30

export const PROGRESS: Record<string, Invariant> = {
  *'no crash'({ crashes }) {
    for (const error of crashes) yield [NEVER, inspect(error)]
  },

  *'every promise settles'({ calls }) {
    for (const { settledAtMs, caller, label } of calls)
      if (settledAtMs === NEVER && caller.process.isAlive) yield [NEVER, `${label} is pending`]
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
      const isHealthy =
        options.ttlMs > ROUND_TRIPS_PER_LEASE * getRoundTripMs([caller]) && isUndisturbed(history, [caller], startMs, lostAtMs)
      if (isHealthy && !mayBeRevoked(history, hold, lostAtMs)) yield [lostAtMs, `${request.label}: ${lossReason}`]
    }
  },

  *'a free lock is granted'(history) {
    for (const request of history.requests) {
      const endMs = getWaitEndMs(request)
      const limitMs = 1.1 * POLL_MS + ROUND_TRIPS_PER_LEASE * getRoundTripMs(history.participants)
      if (endMs - request.calledAtMs < limitMs || request.names.length > 1 || !isOrderly(history, endMs)) continue
      let freeSinceMs = request.calledAtMs
      for (const { fromMs, untilMs } of [...getBusyPeriods(history, request), { fromMs: endMs, untilMs: NEVER }]) {
        const freeMs = Math.min(fromMs, endMs) - freeSinceMs
        if (freeMs > limitMs + getCrashDelayMs(history, request, fromMs))
          yield [freeSinceMs + freeMs, `${request.label} waits ${formatMs(freeMs)} for a free lock`]
        freeSinceMs = Math.max(freeSinceMs, untilMs)
      }
    }
  },

  *'order of arrival'(history) {
    if (history.scenario.handOverLimit !== 0) return
    // The time to join the queue, which may require a reservation.
    const joinMs = 1_000 + ROUND_TRIPS_PER_LEASE * getRoundTripMs(history.participants)
    const queued = history.requests.filter(
      ({ names, method }) => names.length === 1 && names[0] !== 'job' && !['steal', 'restore'].includes(method),
    )
    for (const first of queued.filter((request) => request.holds.length > 0 && getWaitEndMs(request) - request.calledAtMs > joinMs)) {
      const startMs = getWaitEndMs(first)
      const overtakes = (other: LockRequest) =>
        other.calledAtMs > first.calledAtMs + joinMs &&
        (other.holds[0]?.startMs ?? NEVER) < startMs &&
        (other.options.priority ?? 0) <= (first.options.priority ?? 0) &&
        [first.share, other.share].includes('exclusive')
      const other = queued.find((request) => sharesName(first, request) && overtakes(request))
      if (other !== undefined && isOrderly(history, startMs) && !first.holds.some((hold) => mayBeRevoked(history, hold, startMs)))
        yield [startMs, `${other.label} overtakes ${first.label}`]
    }
  },
}

/** Whether processes have at most been killed or closed, and all leases suit the network. */
function isOrderly(history: History, untilMs: number): boolean {
  const { participants, scenario } = history
  const suitsNetwork = Math.min(...scenario.leasesMs) > ROUND_TRIPS_PER_LEASE * getRoundTripMs(participants)
  return suitsNetwork && isUndisturbed(history, participants, 0, untilMs) && !hasLostData(history, 0, untilMs)
}

/** When holders, transactions and requests for several names may have had the lock, in order of their beginning. */
function getBusyPeriods({ holds, transactions, requests }: History, waiter: LockRequest): Period[] {
  const periods: Period[] = []
  for (const { request, startMs, releasedAtMs, isTransferred, longestLeaseMs } of holds) {
    const endMs = Math.min(releasedAtMs, request.caller.process.killedAtMs) + (isTransferred ? longestLeaseMs : 0)
    if (sharesName(request, waiter)) periods.push({ fromMs: startMs, untilMs: Math.max(endMs, startMs + (request.options.minHoldMs ?? 0)) })
  }
  for (const { hold, calledAtMs, endMs } of transactions)
    if (sharesName(hold.request, waiter)) periods.push({ fromMs: calledAtMs, untilMs: endMs })
  for (const request of requests) {
    // A failed restore() may have renewed some of the names.
    const untilMs = getWaitEndMs(request) + (request.method === 'restore' && request.error ? request.options.ttlMs : 0)
    if (request.names.length > 1 && sharesName(request, waiter)) periods.push({ fromMs: request.calledAtMs, untilMs })
  }
  return periods.sort((a, b) => a.fromMs - b.fromMs)
}

/** Each request of a killed process can block the lock for one lease. A lease can start over when the server's clock is set back. */
function getCrashDelayMs({ requests, clockChanges, scenario }: History, waiter: LockRequest, untilMs: number): number {
  const maxLeaseMs = 2 * Math.max(...scenario.leasesMs)
  let delayMs = clockChanges.reduce(
    (sumMs, { atMs, byMs }) => sumMs + (atMs < untilMs && byMs < 0 ? Math.min(-byMs, maxLeaseMs + 1_000) : 0),
    0,
  )
  for (const request of requests) {
    const { killedAtMs } = request.caller.process
    const hold = request.holds.at(-1)
    const endMs = Math.max(request.settledAtMs, hold?.releasedAtMs ?? 0)
    if (killedAtMs < untilMs && endMs + POLL_MS > killedAtMs && sharesName(request, waiter))
      delayMs += (hold?.longestLeaseMs ?? request.options.ttlMs) + POLL_MS
  }
  return delayMs
}

function isErrorExpected(history: History, call: Call & Partial<LockRequest>): boolean {
  const { error, caller, calledAtMs, settledAtMs, method, options, holds = [] } = call
  const isClosed = caller.closedAtMs <= settledAtMs
  const isLimited = options?.waitMs !== NEVER
  // guard() passes on the errors of the transaction.
  if (error === APPLICATION_ERROR || (method === 'guard' && !(error instanceof TypeError))) return true
  if (holds.length > 0 && method !== 'lead') {
    const isLoss = options?.throwIfLost ? error?.code === 'LOCK_LOST' : error?.name === 'AbortError'
    return isLoss && (isClosed || holds.some(({ lostAtMs }) => lostAtMs < NEVER))
  }
  switch (error?.code) {
    case 'LOCK_CLOSED':
      return isClosed
    case 'LOCK_TIMEOUT':
      return isLimited
    case 'LOCK_LOST':
      return options === undefined || method === 'restore' || (holds.length > 0 && options.throwIfLost === true)
    case 'LOCK_ONCE_FAILED':
      return history.holds.some(({ hasFailed, endMs }) => hasFailed && endMs <= settledAtMs)
    case 'LOCK_UNAVAILABLE': {
      // One of several names was lost while the request waited for the others.
      if (call.names.length > 1 && Object(error.cause).code === 'LOCK_LOST') return true
      const isBlocked = ['steal', 'downgrade'].includes(method) && history.transactions.length > 0
      const isSlow = ROUND_TRIPS_PER_LEASE * getRoundTripMs(history.participants) > Math.min(1_000, options?.ttlMs ?? NEVER)
      const hasFault =
        !isUndisturbed(history, history.participants, calledAtMs, settledAtMs) || hasLostData(history, calledAtMs, settledAtMs)
      return isLimited && (isClosed || isBlocked || isSlow || hasFault)
    }
    default:
      return false
  }
}
