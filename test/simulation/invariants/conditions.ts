/** The conditions under which the manual makes its promises. */

import { type Call, type DataLoss, type History, type Hold, type LockRequest, NEVER, type Participant } from '../history.js'
import { isMonitored } from '../scenario.js'
import { getOverlapMs, type Period } from '../world/world.js'
import { applies, type Exceptions, type Tally } from './tally.js'

/** Yields the time and the description of each violation. Each case and its exceptions go through `tally`. */
export type Invariant = (history: History, tally: Tally) => Iterable<readonly [atMs: number, message: string]>

/** A hold, or a name that a request has got while it waits for others. */
export type Grant = Pick<Hold, 'request'> & Partial<Hold>

/** For timers, which have a resolution of 1 ms, and for the simulated execution time. */
export const TOLERANCE_MS = 10
/** Durations are measured on clocks that drift. */
export const MIN_RATE = 0.99
/** How long a fault can have effects: until a request has timed out and was retried, or a waiter has polled. */
const AFTERMATH_MS = 12_000
/** A process uses a reading of the server's clock for up to this long. */
export const SAMPLE_AGE_MS = 10_000
/** "Far less than ttlMs": the guarantees need a lease to last for this many round trips. */
const ROUND_TRIPS_PER_LEASE = 14
/** "A few round trips": joining a contended queue, or a handoff, with the delays between lost updates. */
const ROUND_TRIPS_PER_STEP = 30
const RETRY_DELAY_MS = 1_000
/** A slower process can miss its turn at a busy lock. */
const MAX_ORDERLY_ROUND_TRIP_MS = 700
/** A holder that gets no notifications checks its lock at this interval. */
export const POLL_MS = 2_000
/** The lease of an idempotent attempt's turn, and of its provisional lock. */
export const TURN_LEASE_MS = 5_000
/** After this long without a request, a waiter is removed from the queue. */
export const WAITER_LIFE_MS = 30_000
/** After a fault has ended, a process reconnects within a second, and repeats a failed request or polls within two. */
export const RECOVERY_MS = 3_000
const REVOKING_METHODS = new Set(['forceRelease', 'forceReleaseHolder', 'steal'])

export const sharesName = (a: Call, b: Call): boolean => a.names.some((name) => b.names.includes(name))
/** The holds of a transferred lock count as one holder, and so do the handles of an owner. */
export const getHolder = (hold: Hold): object => hold.request.run ?? hold.origin ?? hold
export const isOnDatabase = ({ scenario }: History): boolean => scenario.store !== 'redis' && scenario.store !== 'quorum'
export const isJob = ({ method }: Call): boolean => method === 'once' || method === 'tryOnce'
export const hasWorked = ({ startMs, endMs }: Hold): boolean => endMs > startMs
export const formatMs = (durationMs: number): string => `${durationMs.toFixed(0)} ms`

/** When the request got its lock, settled without one, or was killed. */
export function getWaitEndMs({ holds, settledAtMs, caller }: LockRequest): number {
  return Math.min(holds[0]?.startMs ?? settledAtMs, caller.process.killedAtMs)
}

/**
 * A holder relies on its lock until its signal aborts. During a stall, it relies on its last `remainingMs`. It also does after a freeze,
 * which the package cannot tell from a change of the clock.
 */
export function getRelianceEndMs({ request, endMs, checkedAtMs, guaranteedUntilMs }: Hold): number {
  const { stalls, freezes, killedAtMs } = request.caller.process
  const stalledAtMs = stalls.find((stall) => stall.untilMs > checkedAtMs || freezes.includes(stall))?.fromMs ?? NEVER
  return Math.min(endMs, killedAtMs, Math.max(guaranteedUntilMs, stalledAtMs))
}

/** When the lock was released through this handle. Most steps of an owner end without that. */
export function getReleaseCallMs(hold: Hold): number {
  const { run } = hold.request
  return run === undefined ? hold.releasedAtMs : (run.releases.find((release) => release.hold === hold)?.calledAtMs ?? NEVER)
}

/** The time for which a process was running, on its own clock. */
export function getRunningMs({ process }: Participant, fromMs: number, untilMs: number): number {
  const endMs = Math.min(untilMs, process.killedAtMs)
  return (endMs - fromMs - getOverlapMs([...process.stalls, ...process.wakeUps], fromMs, endMs)) * process.rate
}

/** The longest round trip without a fault. */
export function getRoundTripMs(participants: readonly Participant[]): number {
  return 2 * Math.max(...participants.map(({ link }) => link.latencyMs * (1 + link.jitter))) + 1
}

/** The longest time that the store needs to queue a request, or to pass on a released lock. */
export function getStepMs({ participants, scenario }: History): number {
  return (scenario.store === 'redis' ? 0 : RETRY_DELAY_MS) + ROUND_TRIPS_PER_STEP * getRoundTripMs(participants) + 3 * TOLERANCE_MS
}

/** The time by which a request for one name is in the store's queue, unless something is disturbed. */
export function getQueuedByMs(history: History, { calledAtMs, queuedAtMs }: LockRequest): number {
  return Math.min(queuedAtMs, calledAtMs + getStepMs(history))
}

export function suitsNetwork(ttlMs: number, participants: readonly Participant[]): boolean {
  return ttlMs > ROUND_TRIPS_PER_LEASE * getRoundTripMs(participants)
}

/** Whether all leases suit the network, and the store is not overloaded. */
export function isWellSized({ participants, scenario }: History): boolean {
  if (scenario.workload === 'manyNames' || scenario.overload !== undefined) return false
  if (!suitsNetwork(Math.min(...scenario.leasesMs), participants)) return false
  return getRoundTripMs(participants) <= MAX_ORDERLY_ROUND_TRIP_MS
}

/** Whether the deployment {@link isWellSized}, and processes have at most been killed or closed in this period. */
export function isOrderly(history: History, fromMs: number, untilMs: number): boolean {
  return !applies(getDisorder(history, fromMs, untilMs))
}

/** The exceptions to {@link isOrderly}. */
export function getDisorder(history: History, fromMs: number, untilMs: number): Exceptions {
  return {
    'slow network or overload': !isWellSized(history),
    'recent fault': !isUndisturbed(history, history.participants, fromMs, untilMs),
    'lost data': hasLostData(history, fromMs - AFTERMATH_MS, untilMs),
    'grace period': mayBeInGracePeriod(history, fromMs - RECOVERY_MS, untilMs),
  }
}

const gracePeriods = new WeakMap<History, Period[]>()

/** When a grace period is due: after a possible loss of writes, and while the processes verify their locks after a flush. */
export function getGracePeriods(history: History): readonly Period[] {
  const { scenario, losses, losslessChangesMs } = history
  if (!isMonitored(scenario.store) || scenario.graceMs === 0) return []

  let periods = gracePeriods.get(history)
  if (periods === undefined) {
    const pauses = [
      ...losses.filter((loss) => causesPause(history, loss)).map(({ atMs, checkedAtMs }) => getFullPause(history, atMs, checkedAtMs)),
      ...losses.flatMap((loss) => getApparentRestore(history, loss) ?? []),
      ...history.backdatedGraceRecordsMs.map((atMs) => getPauseAfterBackdatedRecord(history, atMs)),
      ...losslessChangesMs.flatMap((atMs) => getApparentReplacement(history, atMs) ?? []),
    ]
    periods = [...pauses, ...pauses.flatMap((pause) => getRepetitions(history, pause)), ...getVerifications(history)]
    gracePeriods.set(history, periods)
  }
  return periods
}

export function mayBeInGracePeriod(history: History, fromMs: number, untilMs: number): boolean {
  return getGracePeriods(history).some((period) => period.fromMs <= untilMs && period.untilMs >= fromMs)
}

/** If the grace record is deleted, a process cannot tell that a restart since its last check was lossless. */
function causesPause({ scenario, losses, losslessChangesMs }: History, { kind, checkedAtMs }: DataLoss): boolean {
  if (!isOnRunningServer(kind)) return true
  const changesMs = [...losslessChangesMs, ...losses.filter((loss) => !isOnRunningServer(loss.kind)).map(({ atMs }) => atMs)]
  return scenario.setup.isUnlogged || changesMs.some((atMs) => atMs < checkedAtMs)
}

/**
 * A new grace record looks like a restored one if the clock was set back to before the first use of its predecessor. Each process that
 * remembers the predecessor can begin a pause, until the clock has caught up.
 */
function getApparentRestore(history: History, { kind, atMs, checkedAtMs }: DataLoss): Period | undefined {
  const { losses, losslessChangesMs, participants } = history
  const setBackMs = getSetBackMs(history, 0, checkedAtMs)
  if (!isOnRunningServer(kind) || setBackMs === 0) return undefined

  // Each earlier loss or restart has given the record a new first use.
  const earlierUsesMs = [...losses.map((loss) => loss.checkedAtMs), ...losslessChangesMs].filter((usedAtMs) => usedAtMs < atMs)
  const firstReplyMs = Math.min(...participants.map(({ link }) => link.repliesMs[0] ?? NEVER))
  const isBeforeFirstUse = checkedAtMs - setBackMs <= Math.max(firstReplyMs, ...earlierUsesMs) + getStepMs(history)
  return isBeforeFirstUse ? getFullPause(history, atMs, checkedAtMs + setBackMs) : undefined
}

/**
 * A delayed write can create a grace record after a later one was created and deleted. It then looks like a restored predecessor of that one.
 * A process that remembers the later record begins a pause, unless another has refreshed the new one first.
 */
function getPauseAfterBackdatedRecord(history: History, createdAtMs: number): Period {
  const checkedAtMs = history.graceRecordWritesMs.find((atMs) => atMs > createdAtMs) ?? createdAtMs
  return getFullPause(history, createdAtMs, checkedAtMs)
}

/** A Redis server that seems to have started before the last use of its data cannot be told from another server. */
function getApparentReplacement(history: History, restartMs: number): Period | undefined {
  const { scenario, clockChanges, graceRecordWritesMs } = history
  if (scenario.store !== 'redis') return undefined
  const checkedAtMs = graceRecordWritesMs.find((atMs) => atMs > restartMs) ?? NEVER
  // The last use was before the change of the clock. The server reports its age in whole seconds.
  const isBeforeLastUse = clockChanges.some(({ atMs, byMs }) => {
    const startedByMs = restartMs - getSetBackMs(history, atMs, checkedAtMs) - 1_000
    return byMs < 0 && atMs < checkedAtMs && startedByMs <= atMs
  })
  return isBeforeLastUse ? getFullPause(history, restartMs, checkedAtMs) : undefined
}

/**
 * The record keeps its last pause, which counts again if the clock returns to a time before its end. A pause that then begins more than
 * `graceMs` ahead is moved to the present.
 */
function getRepetitions(history: History, pause: Period): Period[] {
  const { scenario, clockChanges, graceRecordWritesMs } = history
  return clockChanges.flatMap(({ atMs, byMs }) => {
    const aheadMs = pause.untilMs + getSetBackMs(history, pause.untilMs, atMs) - atMs
    if (byMs >= 0 || atMs < pause.untilMs || aheadMs <= 0) return []
    const movedAtMs = graceRecordWritesMs.find((writtenAtMs) => writtenAtMs > atMs) ?? NEVER
    const moved = getFullPause(history, atMs, movedAtMs + scenario.graceMs)
    return [{ fromMs: atMs, untilMs: Math.min(atMs + aheadMs, moved.untilMs) }]
  })
}

/** By how much the server's clock was set back in this time, including its ends. */
export function getSetBackMs({ clockChanges }: History, fromMs: number, untilMs: number): number {
  const changes = clockChanges.filter(({ atMs }) => atMs >= fromMs && atMs <= untilMs)
  return changes.reduce((sum, { byMs }) => sum + Math.max(0, -byMs), 0)
}

export const isOnRunningServer = (kind: DataLoss['kind']): boolean => ['flush', 'eviction', 'deletion'].includes(kind)

/** A process counts the rest of a pause from the reply that reports it, so a late reply prolongs it. So does a clock that is set back. */
function getFullPause(history: History, fromMs: number, checkedAtMs: number): Period {
  const { scenario, clockChanges, participants, serverFaults } = history
  let untilMs = checkedAtMs + scenario.graceMs / MIN_RATE + getStepMs(history)
  for (const { atMs, byMs } of clockChanges)
    if (byMs < 0 && atMs > fromMs - SAMPLE_AGE_MS && atMs < untilMs) untilMs += Math.min(-byMs, 2 * scenario.graceMs)

  const faults = [...serverFaults, ...participants.flatMap(({ process }) => process.disturbances)]
  const delays = faults.filter((fault) => fault.fromMs < untilMs && fault.untilMs > checkedAtMs && fault.untilMs < NEVER)
  return { fromMs, untilMs: untilMs + Math.max(0, ...delays.map((fault) => fault.untilMs - fault.fromMs)) }
}

/** The first use of a Redis server looks like a flush. The answers take a few round trips, unless a subscriber cannot give its own. */
function getVerifications(history: History): Period[] {
  const { verificationCalls, losses, participants } = history
  const firstCalls = verificationCalls.filter(({ isFirst }) => isFirst)
  const dueCalls = firstCalls.filter(({ atMs }, index) => index <= losses.filter((loss) => loss.atMs <= atMs).length)
  return dueCalls.map(({ atMs, subscribers }) => {
    const untilMs = atMs + getStepMs(history)
    const asked = participants.filter(({ process }) => subscribers.includes(process))
    const hasLeft = ({ process, closedAtMs }: Participant) => Math.min(process.killedAtMs, closedAtMs) < untilMs
    const isPrompt = !asked.some(hasLeft) && isUndisturbed(history, asked, atMs, untilMs)
    return isPrompt ? { fromMs: atMs, untilMs } : getFullPause(history, atMs, atMs)
  })
}

/** Returns the parts of the time from `fromMs` to `untilMs` that none of the periods covers. */
export function getGaps(periods: readonly Period[], fromMs: number, untilMs: number): Period[] {
  const gaps: Period[] = []
  let sinceMs = fromMs
  for (const period of [...periods, { fromMs: untilMs, untilMs: NEVER }].sort((a, b) => a.fromMs - b.fromMs)) {
    if (period.fromMs > sinceMs) gaps.push({ fromMs: sinceMs, untilMs: period.fromMs })
    sinceMs = Math.max(sinceMs, period.untilMs)
  }
  return gaps
}

/** A quorum takes tickets and tokens from the clocks of the processes. */
export function dependsOnWrongClock({ scenario, participants }: History): boolean {
  const isWrong = ({ process }: Participant) => process.isClockSet || scenario.maxSkewMs > 1 || scenario.maxDrift > 0.001
  return scenario.store === 'quorum' && participants.some(isWrong)
}

/** Whether no stall, network fault or outage has affected these processes. */
export function isUndisturbed(
  { outages, serverFaults }: History,
  participants: readonly Participant[],
  fromMs: number,
  untilMs: number,
): boolean {
  const isClear = (periods: readonly Period[]) => getOverlapMs(periods, fromMs - AFTERMATH_MS, untilMs) === 0
  return isClear(outages) && isClear(serverFaults) && participants.every(({ process }) => isClear(process.disturbances))
}

/** Whether data may have been lost, or the server's clock was set forward. */
export function hasLostData(history: History, fromMs: number, untilMs: number): boolean {
  return history.deletionsMs.some((atMs) => atMs >= fromMs && atMs <= untilMs) || isClockSetForward(history, fromMs, untilMs)
}

export function isClockSetForward({ clockChanges }: History, fromMs: number, untilMs: number): boolean {
  return clockChanges.some(({ atMs, byMs }) => byMs > 0 && atMs + SAMPLE_AGE_MS >= fromMs && atMs <= untilMs)
}

/** Whether a call can have had an effect in this period. One that has failed may be executed at any later time. */
export function mayTakeEffect(call: Call, fromMs: number, untilMs: number): boolean {
  const doneAtMs = (call as LockRequest).holds?.[0]?.startMs ?? (call.error === undefined ? call.settledAtMs : NEVER)
  return call.calledAtMs <= untilMs && doneAtMs >= fromMs
}

/** Whether the lock may have been taken from its holder by `untilMs`, or released by another step of its owner. */
export function mayBeRevoked(history: History, hold: Grant, untilMs: number): boolean {
  return applies(getRevocations(history, hold, untilMs))
}

/** The reasons for {@link mayBeRevoked}. */
export function getRevocations(history: History, hold: Grant, untilMs: number): Exceptions {
  const { requests = [], releases = [] } = hold.request.run ?? {}
  // Without `idempotent`, restore() also finds what a pending request has got, and that request releases it if it fails.
  // After a fault, it may also start over.
  const mayStartOver = (other: LockRequest) =>
    getWaitEndMs(other) > untilMs && !isUndisturbed(history, [other.caller], other.calledAtMs, untilMs)
  const failures = requests.filter(
    (other) => other.method !== 'restore' && !other.options.idempotent && (other.holds.length === 0 || mayStartOver(other)),
  )
  const endsHold = (call: Call) => call !== hold.request && sharesName(call, hold.request) && call.calledAtMs <= untilMs
  return {
    'released by its owner': releases.some((release) => release.hold !== hold && endsHold(release)),
    'failed request of its owner': failures.some(endsHold),
    ...getRemovals(history, hold, untilMs),
  }
}

/** How the lock may have been taken from its holder by `untilMs`, in the ways that the guarantees exclude. */
export function getRemovals(history: History, hold: Grant, untilMs: number): Exceptions {
  const revocations = history.calls.filter(
    (call) => REVOKING_METHODS.has(call.method) && call !== hold.request && sharesName(call, hold.request),
  )
  // Most runs have neither, and the time of the grant is expensive to find.
  if (revocations.length === 0 && !hasLostData(history, 0, untilMs)) return {}
  const fromMs = getGrantRequestedMs(history, hold)
  const grantedAtMs = Math.max(fromMs, getOwnGrantMs(history, hold))
  const removesHold = (call: Call) => {
    const isLate = isOnImpairedQuorum(history, call) && call.calledAtMs <= untilMs && getLastArrivalMs(history, call) >= fromMs
    return (isLate || mayTakeEffect(call, grantedAtMs, untilMs)) && mayBeTarget(history, call, hold)
  }
  return { 'lost data': hasLostData(history, fromMs, untilMs), 'forced release': revocations.some(removesHold) }
}

/** A forced release leaves waiters alone. Returns until when the request was certainly one, or 0 if that is unknown. */
function getOwnGrantMs(history: History, hold: Grant): number {
  const { request, startMs } = hold.origin ?? hold
  const { caller, calledAtMs, names, run } = request
  if (startMs === undefined || names.length > 1 || run !== undefined || !isOrderly(history, calledAtMs, startMs)) return 0
  const mayHandOff = (other: Hold) =>
    other.request.caller === caller &&
    sharesName(other.request, request) &&
    other.startMs < startMs &&
    other.releasedAtMs + TOLERANCE_MS >= calledAtMs
  return history.holds.some(mayHandOff) || isOnImpairedQuorum(history, request) ? 0 : startMs - getStepMs(history)
}

/** The store cannot tell apart the holders of one process, which hand a lock off locally. */
function mayBeTarget(history: History, call: Call, hold: Grant): boolean {
  const { label, owner } = call.removes ?? { label: findRemovedHold(history, call)?.request.caller.process.name }
  if (owner !== undefined) return owner === hold.request.run?.owner
  return label === undefined || [hold, hold.origin].some((one) => one?.request.caller.process.name === label)
}

/** Returns the exclusive hold that a forced release has certainly met. On a quorum, another request may have had some votes. */
function findRemovedHold(history: History, call: Call): Hold | undefined {
  const { method, error, calledAtMs, settledAtMs } = call
  if (method !== 'forceRelease' || error !== undefined || history.scenario.store === 'quorum') return undefined
  const hold = history.holds.findLast(({ request, startMs }) => startMs < calledAtMs && sharesName(request, call))
  if (hold?.request.share !== 'exclusive' || hold.request.run || hold.origin || hold.isTransferred) return undefined
  const { request, lostAtMs, releasedAtMs, guaranteedUntilMs, downgradedAtMs } = hold
  const fromMs = getGrantRequestedMs(history, hold)
  const heldUntilMs = Math.min(
    lostAtMs <= releasedAtMs ? NEVER : releasedAtMs,
    guaranteedUntilMs,
    downgradedAtMs,
    request.caller.closedAtMs,
  )
  const isRival = (other: Call) =>
    other !== call && REVOKING_METHODS.has(other.method) && sharesName(other, request) && mayTakeEffect(other, fromMs, settledAtMs)
  return heldUntilMs > settledAtMs && isOrderly(history, fromMs, settledAtMs) && !history.calls.some(isRival) ? hold : undefined
}

/** Until when consecutive faults can hold back a request of this call. A fault without an end drops it instead. */
function getLastArrivalMs({ serverFaults, minorityFaults }: History, { caller, settledAtMs }: Call): number {
  const roundTripMs = getRoundTripMs([caller])
  return [...serverFaults, ...minorityFaults, ...caller.process.disturbances]
    .filter(({ untilMs }) => untilMs < NEVER)
    .sort((a, b) => a.fromMs - b.fromMs)
    .reduce((endMs, { fromMs, untilMs }) => (fromMs <= endMs ? Math.max(endMs, untilMs + roundTripMs) : endMs), settledAtMs + roundTripMs)
}

/** A forced release resolves without the servers that fail. They keep the lock, or execute the request later. */
export function isOnImpairedQuorum(history: History, { caller, calledAtMs, settledAtMs }: Call): boolean {
  const isImpaired = () =>
    !isUndisturbed(history, [caller], calledAtMs, settledAtMs) ||
    getOverlapMs(history.minorityFaults, calledAtMs - AFTERMATH_MS, settledAtMs) > 0
  return history.scenario.store === 'quorum' && isImpaired()
}

/** The earliest time at which the store can have granted the lock. Overlapping requests of one process can share a grant. */
export function getGrantRequestedMs({ requests }: History, hold: Grant): number {
  const { request } = hold.origin ?? hold
  let fromMs = request.run?.startMs ?? request.calledAtMs
  for (const other of requests.toReversed()) {
    const endMs = other.holds.at(-1)?.releasedAtMs ?? other.settledAtMs
    if (other.caller === request.caller && sharesName(other, request) && endMs + TOLERANCE_MS >= fromMs)
      fromMs = Math.min(fromMs, other.calledAtMs)
  }
  return fromMs
}

/** Returns the other holds of any of the names that started in this period. */
export function getOtherHolds({ holds }: History, hold: Hold, fromMs: number, untilMs: number): Hold[] {
  return holds.filter(
    (other) =>
      other.startMs >= fromMs &&
      other.startMs <= untilMs &&
      getHolder(hold) !== getHolder(other) &&
      sharesName(hold.request, other.request) &&
      hasWorked(other),
  )
}
