/** The promises about the lock of a workflow's run. */

import { type History, type Hold, type LockRequest, NEVER, type Run } from '../history.js'
import {
  formatMs,
  getDisorder,
  getOtherHolds,
  getReleaseCallMs,
  getRelianceEndMs,
  getRemovals,
  getRevocations,
  getRoundTripMs,
  getRunningMs,
  getStepMs,
  getWaitEndMs,
  hasWorked,
  type Invariant,
  isOnDatabase,
  isOnImpairedQuorum,
  isOrderly,
  isUndisturbed,
  MIN_RATE,
  mayBeRevoked,
  POLL_MS,
  SAMPLE_AGE_MS,
  sharesName,
  TOLERANCE_MS,
} from './conditions.js'
import { findExcess, isRelying } from './safety.js'
import { applies } from './tally.js'
import { mayLackVotes } from './votes.js'

/** Attempts that are called within this time of each other count as simultaneous. */
const SIMULTANEOUS_MS = 250

const getHolds = ({ requests }: Run): Hold[] => requests.flatMap(({ holds }) => holds)
const covers = (wider: LockRequest, { names }: LockRequest): boolean => names.every((name) => wider.names.includes(name))

export const OWNERS: Record<string, Invariant> = {
  *"an owner's lock lasts"(history, tally) {
    const lookups = tally.getPart('for its next step')
    if (history.runs.length === 0) return
    // The lock need not outlast the first release by its owner.
    for (const hold of history.runs.flatMap(getHolds))
      tally.checks(
        getRevocations(history, hold, Math.max(hold.startMs, Math.min(getLastingMs(hold), (hold.request.run as Run).lastStepAtMs))),
      )
    yield* findExcess(history, (hold, atMs) => (hold.request.run !== undefined && getLastingMs(hold) > atMs) || isRelying(hold, atMs))
    for (const request of history.runs.flatMap(({ requests }) => requests)) {
      const { method, options, holds, error, calledAtMs, settledAtMs, label } = request
      const lasting = findLastingHolds(request, calledAtMs, settledAtMs)
      const hold = lasting.find((one) => !mayBeRevoked(history, one, settledAtMs)) ?? lasting[0]
      if (hold === undefined) continue
      const isRefused = holds.length === 0 && options.idempotent && error === undefined
      const isLost = holds.length === 0 && error?.code === 'LOCK_LOST'
      const isChecked = lookups.checks(
        getRevocations(history, hold, settledAtMs),
        isRefused ? getDisorder(history, calledAtMs, settledAtMs) : {},
        {
          'rival attempt': !isRefused && method !== 'restore' && hasRival(request),
          'bare majority': mayLoseVotes(history, request, settledAtMs),
          'clock set back during a lookup': mayMissHolder(history, request),
        },
      )
      if (isChecked && (isRefused || isLost)) yield [settledAtMs, `${label} does not find the lock of ${hold.request.label}`]
    }
  },

  *'an attempt keeps the names of its owner'(history, tally) {
    for (const request of history.runs.flatMap(({ requests }) => requests)) {
      const { options, names, calledAtMs, abortedAtMs, run, label } = request
      if (!options.idempotent || names.length === 1) continue
      const [renewedByMs, endMs] = [
        calledAtMs + getStepMs(history),
        Math.min(getWaitEndMs(request), abortedAtMs, calledAtMs + options.waitMs),
      ]
      // Until it has its turn, an attempt renews nothing.
      const lacksTurn = run?.requests.some(
        (other) => other !== request && other.options.idempotent && other.calledAtMs < renewedByMs && other.settledAtMs > calledAtMs,
      )
      for (const hold of getHolds(run as Run).filter((one) => one.startMs < calledAtMs && getLastingMs(one) > renewedByMs)) {
        const [next] = getOtherHolds(history, hold, renewedByMs, endMs)
        const untilMs = next?.startMs ?? endMs
        const isChecked = tally.checks(getRevocations(history, hold, untilMs), getDisorder(history, calledAtMs, untilMs), {
          'rival attempt': lacksTurn,
          'canceled run': (run as Run).lastStepAtMs < untilMs,
          'close()': request.caller.closedAtMs <= untilMs,
          'bare majority': mayLoseVotes(history, request, endMs),
        })
        if (isChecked && next !== undefined)
          yield [next.startMs, `${next.request.label} takes the lock of ${hold.request.label} while ${label} waits`]
      }
    }
  },

  *'the attempts of an owner get one hold'(history, tally) {
    for (const run of history.runs.filter(({ isIdempotent }) => isIdempotent)) {
      for (const later of getHolds(run).filter(hasWorked)) {
        const { request, startMs, token } = later
        for (const earlier of findLastingHolds(request, startMs, startMs)) {
          // An attempt with further names raises the token.
          const mayBeRaised = run.requests.some(
            (other) => other.options.idempotent && other.calledAtMs < startMs && !covers(earlier.request, other),
          )
          const isChecked = tally.checks(getRevocations(history, earlier, startMs), getRevocations(history, later, startMs), {
            // A request that overlaps such an attempt may get the token from before.
            'token being raised': token < earlier.token && request.calledAtMs <= earlier.startMs && !covers(request, earlier.request),
            'earlier token on a quorum': token < earlier.token && history.scenario.store === 'quorum' && mayUndoRaise(run, earlier),
            'clock set back during a lookup': mayMissHolder(history, earlier.request),
            'expired lease that counts again': token < earlier.token && mayBeRevived(history, later, earlier.request),
            'bare majority': mayLoseVotes(history, request, startMs),
          })
          const isWrong = mayBeRaised ? token < earlier.token && request.calledAtMs > earlier.startMs : token !== earlier.token
          if (isChecked && isWrong)
            yield [startMs, `${request.label} has the token ${token}, while ${earlier.request.label} has ${earlier.token}`]
        }
      }
    }
  },

  *'only an earlier attempt is superseded'(history, tally) {
    for (const request of history.runs.flatMap(({ requests }) => requests)) {
      const { options, error, calledAtMs, settledAtMs, label, run } = request
      const isLater = (other: LockRequest) =>
        other !== request && other.options.idempotent && other.calledAtMs > calledAtMs - SIMULTANEOUS_MS && other.calledAtMs < settledAtMs
      if (!options.idempotent || settledAtMs === NEVER || run?.requests.some(isLater)) continue
      // An attempt seems to be later than it was if its note arrives late, or the server's clock is set back.
      const isClockSetBack = history.clockChanges.some(({ atMs, byMs }) => byMs < 0 && atMs < settledAtMs)
      const isChecked = tally.checks({
        "change of a server's clock": isClockSetBack,
        'slow network': getRoundTripMs(history.participants) >= SIMULTANEOUS_MS,
        // It counts as a pause.
        "jump of the process's clock": request.caller.process.clockJumpsMs.length > 0,
        'recent fault': !isUndisturbed(history, history.participants, (run as Run).startMs, settledAtMs),
      })
      if (isChecked && error?.code === 'LOCK_LOST') yield [settledAtMs, `${label} rejects: ${error.message}`]
    }
  },

  *'every handle learns of a release'(history, tally) {
    for (const run of history.runs) {
      for (const release of run.releases.filter(({ result }) => Object(result).released)) {
        for (const hold of getHolds(run)) {
          const { request, startMs, endMs, token } = hold
          const { caller, label } = request
          const isReleased = sharesName(request, release) && (run.isIdempotent || token === release.hold.token)
          if (!isReleased || startMs > release.calledAtMs || endMs < release.calledAtMs || hold === release.hold) continue
          const isLocal = caller === release.caller && token === release.hold.token
          const limitMs = (isLocal ? 0 : POLL_MS + 10 * getRoundTripMs(history.participants)) + TOLERANCE_MS
          const faults = {
            'recent fault': !isUndisturbed(history, history.participants, startMs, endMs),
            'impaired quorum': isOnImpairedQuorum(history, release),
            // Older data can bring the lock back before the handle's next check.
            snapshot: history.losses.some(
              ({ kind, atMs }) =>
                /restart|failover|restore/.test(kind) && atMs > release.calledAtMs && atMs < release.settledAtMs + limitMs,
            ),
          }
          if (!tally.checks(isLocal ? {} : faults)) continue
          const lateMs = getRunningMs(caller, release.settledAtMs, endMs)
          if (lateMs > limitMs) yield [endMs, `${label} works for ${formatMs(lateMs)} after ${release.label}`]
        }
      }
    }
  },

  *'every handle learns of the expiry'(history, tally) {
    for (const run of history.runs) {
      const holds = getHolds(run)
      for (const hold of holds) {
        const endMs = getRelianceEndMs(hold)
        // A renewal before the start adds the duration of the previous one to the lease.
        const getLeaseEndMs = (request: LockRequest) => getWaitEndMs(request) + run.ttlMs + 10 * getRoundTripMs([request.caller])
        const renewalsMs = [
          ...run.requests.flatMap((request) => (request.calledAtMs < endMs ? getLeaseEndMs(request) : [])),
          ...holds.flatMap(({ startMs, extendedUntilMs }) => (startMs < endMs ? (extendedUntilMs ?? []) : [])),
        ]
        // PostgreSQL counts a lease from the latest possible time, which includes the drift since the last reading of the server's clock.
        const driftMs = (1 - MIN_RATE) * (run.longestLeaseMs + (history.scenario.store === 'postgres' ? SAMPLE_AGE_MS : 0))
        const lateMs = endMs - Math.max(...renewalsMs) - driftMs - getRoundTripMs(history.participants)
        const isChecked = tally.checks({
          "change of a server's clock": history.clockChanges.length > 0,
          'recent fault': !isUndisturbed(history, history.participants, run.startMs, endMs),
        })
        if (isChecked && lateMs > TOLERANCE_MS)
          yield [endMs, `${hold.request.label} works for ${formatMs(lateMs)} after its lease has expired`]
      }
    }
  },

  *'no lock is left after the last step'(history, tally) {
    for (const run of history.runs) {
      for (const { name, atMs, untilMs, kind } of run.remains) {
        const attempts = run.requests.filter(({ options }) => options.idempotent)
        // A locksmith that is closing may not have left the queue yet.
        const isCutOff = ({ caller, error, settledAtMs }: LockRequest) =>
          caller.process.killedAtMs <= atMs || (error?.code === 'LOCK_CLOSED' && settledAtMs + 10 * getRoundTripMs([caller]) > atMs)
        const isLate = attempts.some((attempt) => attempt.names.includes(name) && mayAcquireLate(history, run, attempt))
        const provisional = { ...getDisorder(history, run.startMs, atMs), 'attempt that was cut off': attempts.some(isCutOff) }
        const isChecked = tally.checks(kind === 'committed' || kind === 'nothing' ? {} : provisional, {
          'attempt after the last step': kind !== 'provisional' && isLate,
          // A snapshot can bring a lock back, and so can a clock that is set back after the lease has expired.
          snapshot: history.partialLossesMs.some((lossMs) => lossMs > run.startMs),
          "change of a server's clock": history.clockChanges.some(
            (change) => change.byMs < 0 && change.atMs > run.startMs && change.atMs < untilMs,
          ),
          // A release does not wait for every server.
          'impaired quorum': run.releases.some((call) => isOnImpairedQuorum(history, call)),
        })
        if (isChecked) tally.allow({ 'provisional lock after a fault': Number(applies(provisional)) })
        if (isChecked && kind !== 'nothing')
          yield [atMs, `"${run.owner}" still holds "${name}"${kind === 'provisional' ? ' provisionally' : ''}`]
      }
    }
  },
}

/** Until when a handle's `remainingMs` has promised the lock to its owner, whatever becomes of the process. */
function getLastingMs(hold: Hold): number {
  return Math.min(hold.guaranteedUntilMs, getReleaseCallMs(hold))
}

/** Returns the holds that guarantee the owner all names of the request throughout this period, unless they are revoked. */
function findLastingHolds(request: LockRequest, fromMs: number, untilMs: number): Hold[] {
  return getHolds(request.run as Run).filter(
    (hold) => hold.request !== request && hold.startMs <= fromMs && getLastingMs(hold) > untilMs && covers(hold.request, request),
  )
}

/** Whether the request may have had to wait for an attempt that needs further names, or was killed. */
function hasRival(request: LockRequest): boolean {
  return (request.run as Run).requests.some(
    (other) =>
      other !== request &&
      other.calledAtMs < request.settledAtMs &&
      other.settledAtMs > request.calledAtMs &&
      (other.settledAtMs === NEVER || !covers(request, other)),
  )
}

/** A database reads its clock before the lock. If the clock is set back in between, a holder seems to have expired. */
function mayMissHolder(history: History, request: LockRequest): boolean {
  return isOnDatabase(history) && getClockRollbacksMs(history, request).length > 0
}

/** Returns the times at which a server's clock was set back during the request. */
function getClockRollbacksMs({ clockChanges }: History, { calledAtMs, settledAtMs }: LockRequest): number[] {
  return clockChanges.filter(({ atMs, byMs }) => byMs < 0 && atMs > calledAtMs && atMs < settledAtMs).map(({ atMs }) => atMs)
}

/** Whether the hold continues a shared lease that had expired when the server's clock was set back, during the attempt. */
function mayBeRevived(history: History, { token }: Hold, attempt: LockRequest): boolean {
  if (attempt.share === 'exclusive') return false
  const handles = getHolds(attempt.run as Run).filter((hold) => hold.token === token && hold.startMs < attempt.calledAtMs)
  const hasExpiredBy = (atMs: number) => handles.length > 0 && handles.every(({ guaranteedUntilMs }) => guaranteedUntilMs < atMs)
  return getClockRollbacksMs(history, attempt).some(hasExpiredBy)
}

/** On a quorum, a step that was called before an attempt has raised the token can write the earlier one back. */
function mayUndoRaise({ requests }: Run, raised: Hold): boolean {
  const isUnderWay = (other: LockRequest) => other.calledAtMs < raised.startMs && other.settledAtMs > raised.request.calledAtMs
  return requests.some((other) => other !== raised.request && !covers(other, raised.request) && isUnderWay(other))
}

/** A bare majority may have granted the lock, and one of those servers may have lost its data since. */
function mayLoseVotes(history: History, request: LockRequest, untilMs: number): boolean {
  const { startMs } = request.run as Run
  return history.partialLossesMs.some((atMs) => atMs > startMs && atMs < untilMs) && mayLackVotes(history, { request }, untilMs)
}

/** Whether the manual allows an attempt to acquire the lock after the last step has looked for it. */
function mayAcquireLate(history: History, { requests, lastStepAtMs, foundEmptyAtMs = 0 }: Run, attempt: LockRequest): boolean {
  const { calledAtMs, abortedAtMs } = attempt
  // `restore()` sees an attempt that has reached the store, and has not lost its turn.
  if (calledAtMs + getStepMs(history) < foundEmptyAtMs && isOrderly(history, calledAtMs, getWaitEndMs(attempt))) return false
  const supersedes = (other: LockRequest) =>
    other.options.idempotent &&
    other.calledAtMs > calledAtMs + SIMULTANEOUS_MS + getRoundTripMs(history.participants) &&
    covers(other, attempt) &&
    other.holds.some((hold) => hold.startMs < lastStepAtMs && !applies(getRemovals(history, hold, NEVER)))
  if (requests.some(supersedes)) return false
  return Math.min(getWaitEndMs(attempt), abortedAtMs) > lastStepAtMs
}
