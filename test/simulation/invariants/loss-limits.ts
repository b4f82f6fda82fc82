/** The limits of the grace period, as docs/guarantees.md states them. Any other loss of data excuses no second holder. */

import { getCheckIntervalMs } from '../../../src/store/loss-monitor.js'
import type { DataLoss, History, Hold, LimitedCall, LockRequest, Participant } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  getGaps,
  getGrantRequestedMs,
  getOtherHolds,
  getRevocations,
  getRoundTripMs,
  getStepMs,
  hasLostData,
  isClockSetForward,
  isOnRunningServer,
  isUndisturbed,
  MIN_RATE,
  RECOVERY_MS,
  TOLERANCE_MS,
} from './conditions.js'
import type { Exceptions } from './tally.js'

/** A grace record that was last used this many grace periods ago shows no loss by itself. */
const UNUSED_FACTOR = { redis: 1.15, database: 1.25 }
/** A Redis server grants nothing before this age. That leaves a process 100 ms to report a loss, after its longest delay to reconnect. */
const YOUNG_MS = 1_100
const MAX_PROMPT_ROUND_TRIP_MS = 10
/** On MySQL, only a read shows which server replies, and a write can follow it by this long. */
const MYSQL_READ_AGE_MS = 1_000

/** The start of a holder or of a limited call. */
interface Start {
  readonly caller: Participant
  readonly startMs: number
}

/** The lease of a lock or of a concurrency slot. */
interface Lease {
  readonly caller: Participant
  /** When it was granted, at the earliest. */
  readonly fromMs: number
  readonly leaseMs: number
}

/** Why another holder may have the lock of this one at `untilMs`. */
export function getOverlapExceptions(history: History, hold: Hold, untilMs: number): Exceptions {
  const { 'lost data': mayBeLost, ...revocations } = getRevocations(history, hold, untilMs)
  if (!mayBeLost) return revocations

  const fromMs = getGrantRequestedMs(history, hold)
  const rivals = getOtherHolds(history, hold, fromMs, untilMs).map(({ request, startMs }) => ({ caller: request.caller, startMs }))
  const lease = { caller: hold.request.caller, fromMs, leaseMs: hold.longestLeaseMs }
  return { ...revocations, ...getLeaseLimits(history, lease, rivals, untilMs) }
}

/** Why another call may have the concurrency slot of this one at `untilMs`. */
export function getSlotLimits(history: History, call: LimitedCall, untilMs: number): Exceptions {
  const { scenario, limitedCalls } = history
  const { caller, calledAtMs, startMs } = call
  const [leaseMs = 0] = scenario.leasesMs
  if (!hasLostData(history, calledAtMs - leaseMs, untilMs)) return {}

  // A slot that is handed off locally was granted or renewed up to a lease earlier.
  const others = limitedCalls.filter((other) => other !== call)
  const mayHandOff = (other: LimitedCall) =>
    other.caller === caller && other.calledAtMs < startMs && other.settledAtMs + TOLERANCE_MS >= calledAtMs
  const fromMs = others.some(mayHandOff) ? Math.min(calledAtMs, startMs - leaseMs) : calledAtMs
  const rivals = others.filter((other) => other.startMs >= fromMs && other.startMs <= untilMs)
  return getLeaseLimits(history, { caller, fromMs, leaseMs }, rivals, untilMs)
}

function getLeaseLimits(history: History, { caller, fromMs, leaseMs }: Lease, rivals: readonly Start[], untilMs: number): Exceptions {
  const losses = getLosses(history, fromMs, untilMs)
  const hasLongerLease = leaseMs > history.scenario.graceMs
  return {
    ...getUnnoticedLosses(history, fromMs, untilMs),
    'new process on an empty or unused server': losses.some((loss) =>
      rivals.some((rival) => precedesReport(history, loss, rival, [caller])),
    ),
    'first second on MySQL without a reconnect': losses.some((loss) => rivals.some((rival) => precedesRead(history, loss, rival))),
    'disconnected at a flush': losses.some((loss) => isFlush(loss) && missesCall(history, caller, loss, untilMs)),
    'longer lease of a holder that is cut off': hasLongerLease && losses.some((loss) => isCutOff(history, caller, loss, untilMs)),
  }
}

/** Why the quota that a limiter has used since `fromMs` may be granted again at `untilMs`. */
export function getQuotaLimits(history: History, fromMs: number, untilMs: number): Exceptions {
  const { scenario, limitedCalls, participants } = history
  const losses = getLosses(history, fromMs, untilMs)
  const started = losses.length > 0 ? limitedCalls.filter(({ startMs }) => startMs <= untilMs) : []
  const isPreceded = (loss: DataLoss) => {
    const witnesses = participants.filter((participant) => isInUse(history, participant, loss, untilMs))
    return started.some((call) => precedesReport(history, loss, call, witnesses))
  }
  return {
    ...getUnnoticedLosses(history, fromMs, untilMs),
    'flush or eviction': losses.some(isFlush),
    'window longer than graceMs': scenario.rateLimit.windowMs > MIN_RATE * scenario.graceMs && losses.length > 0,
    'new process on an empty or unused server': losses.some(isPreceded),
    'first second on MySQL without a reconnect': losses.some((loss) => started.some((call) => precedesRead(history, loss, call))),
  }
}

const isFlush = ({ kind }: DataLoss): boolean => kind === 'flush' || kind === 'eviction'

function getLosses({ losses }: History, fromMs: number, untilMs: number): DataLoss[] {
  return losses.filter(({ atMs }) => atMs >= fromMs && atMs <= untilMs)
}

/** The losses that no grace period follows. */
function getUnnoticedLosses(history: History, fromMs: number, untilMs: number): Exceptions {
  const { scenario, deletionsMs } = history
  const losses = getLosses(history, fromMs, untilMs)
  const hasLoss = deletionsMs.some((atMs) => atMs >= fromMs && atMs <= untilMs)
  return {
    "server's clock set forward": isClockSetForward(history, fromMs, untilMs),
    'majority of a quorum without its data': hasLoss && scenario.store === 'quorum',
    'rows deleted on a running server': losses.some(({ kind }) => kind === 'deletion'),
    'unrecognized dump on a running MySQL': losses.some((loss) => isUnrecognizedDump(history, loss)),
    'graceMs of 0': hasLoss && scenario.graceMs === 0,
  }
}

/**
 * Only a process that has seen a later grace record can tell that the table of a running MySQL server is older. Returns true unless the
 * first process to check the table was using it for long enough after the dump.
 */
function isUnrecognizedDump(history: History, { kind, atMs, copiedAtMs = atMs, keepsConnections, checker }: DataLoss): boolean {
  const { scenario, requests } = history
  if (scenario.store !== 'mysql' || kind !== 'restore' || !keepsConnections) return false

  // A check leaves the record as it is if another process has refreshed it, so it can take two.
  const neededMs = 2 * getCheckIntervalMs(scenario.graceMs) + getStepMs(history)
  const hasSeenLaterRecord = ({ caller, calledAtMs, settledAtMs, holds }: LockRequest) => {
    const [fromMs, untilMs] = [Math.max(calledAtMs, copiedAtMs), Math.min(holds.at(-1)?.endMs ?? settledAtMs, atMs)]
    return untilMs - fromMs > neededMs && isUndisturbed(history, [caller], fromMs, untilMs)
  }
  const candidates = requests.filter(({ caller }) => checker === undefined || caller.process === checker)
  return !candidates.some(hasSeenLaterRecord)
}

/** Whether a process that knows no more than the new server may have started before any of the witnesses could report the loss. */
function precedesReport(history: History, loss: DataLoss, { caller, startMs }: Start, witnesses: readonly Participant[]): boolean {
  const { graceMs, store } = history.scenario
  const showsLoss = startMs - loss.recordUsedAtMs < UNUSED_FACTOR[store === 'redis' ? store : 'database'] * graceMs
  if (startMs < loss.atMs || isOnRunningServer(loss.kind) || showsLoss || knowsMore(history, caller, loss)) return false

  // On a database, the new process sees the report with its next check.
  const reportedByMs = startMs - (store === 'redis' ? 0 : getCheckIntervalMs(graceMs))
  const hasReported = (witness: Participant) =>
    canNotice(history, witness, loss, reportedByMs) || reportsToYoungServer(history, witness, loss, startMs)
  return !witnesses.some(hasReported)
}

/** Whether the grant may have been written before its process could see that MySQL had changed behind an open connection. */
function precedesRead(history: History, { atMs, keepsConnections }: DataLoss, { caller, startMs }: Start): boolean {
  if (history.scenario.store !== 'mysql' || !keepsConnections || startMs < atMs) return false
  const delayedMs = getOverlapMs(caller.process.disturbances, atMs, startMs)
  return startMs - delayedMs < atMs + MYSQL_READ_AGE_MS + 2 * getRoundTripMs([caller])
}

/** Whether the process has certainly checked the previous server, later than any grace record that has survived. */
function knowsMore(history: History, participant: Participant, { atMs, recordUsedAtMs }: DataLoss): boolean {
  const fromMs = recordUsedAtMs + 2 * getCheckIntervalMs(history.scenario.graceMs) + getStepMs(history)
  const requests = history.requests.filter(({ calledAtMs }) => calledAtMs > fromMs)
  const limitedCalls = history.limitedCalls.filter(({ calledAtMs }) => calledAtMs > fromMs)
  const isChecked = (calledAtMs: number) =>
    calledAtMs + 2 * getStepMs(history) < atMs && isUndisturbed(history, [participant], calledAtMs, calledAtMs + 2 * getStepMs(history))
  return (
    requests.some(({ caller, method, calledAtMs, holds }) => {
      return caller === participant && method !== 'restore' && (holds.some(({ startMs }) => startMs < atMs) || isChecked(calledAtMs))
    }) || limitedCalls.some(({ caller, startMs }) => caller === participant && startMs < atMs)
  )
}

/** Whether a process that knows the previous server keeps checking. Only on Redis, an idle one does so when it has reconnected. */
function isInUse(history: History, participant: Participant, loss: DataLoss, untilMs: number): boolean {
  const isRunning = Math.min(participant.process.killedAtMs, participant.closedAtMs) > untilMs
  const isWaiting = history.limitedCalls.some(
    ({ caller, calledAtMs, startMs, settledAtMs }) =>
      caller === participant && calledAtMs < loss.atMs && Math.min(startMs, settledAtMs) >= untilMs,
  )
  return isRunning && isWaiting && knowsMore(history, participant, loss)
}

function reportsToYoungServer({ scenario, serverFaults }: History, witness: Participant, loss: DataLoss, untilMs: number): boolean {
  if (!loss.isYoung || scenario.graceMs < YOUNG_MS || getRoundTripMs([witness]) > MAX_PROMPT_ROUND_TRIP_MS) return false
  const otherFaults = [...serverFaults.filter(({ fromMs }) => fromMs !== loss.atMs), ...witness.process.disturbances]
  return getOverlapMs(otherFaults, loss.atMs - RECOVERY_MS, untilMs) === 0
}

/** Whether a process could reach the store for long enough to check it and to verify its locks, between the loss and `untilMs`. */
function canNotice(history: History, { process }: Participant, loss: DataLoss, untilMs: number): boolean {
  const { scenario, outages, serverFaults } = history
  const faults = [...outages, ...serverFaults, ...process.disturbances].map((fault) => ({ ...fault, untilMs: fault.untilMs + RECOVERY_MS }))
  const neededMs = getCheckIntervalMs(scenario.graceMs) + getStepMs(history)
  return getGaps(faults, loss.atMs, untilMs).some((gap) => Math.min(gap.untilMs, untilMs) - gap.fromMs > neededMs)
}

/** Whether a whole grace period has passed since the loss, in which the holder could not be told. */
function isCutOff(history: History, holder: Participant, loss: DataLoss, untilMs: number): boolean {
  return untilMs - loss.atMs > MIN_RATE * history.scenario.graceMs && !canNotice(history, holder, loss, untilMs)
}

/** Whether a fault had left the holder without its subscription when the processes were asked to verify their locks. */
function missesCall(history: History, holder: Participant, loss: DataLoss, untilMs: number): boolean {
  return history.verificationCalls.some(({ atMs, subscribers }) => {
    const isMissed = atMs >= loss.atMs && atMs <= untilMs && !subscribers.includes(holder.process)
    return isMissed && !isUndisturbed(history, [holder], atMs, atMs)
  })
}
