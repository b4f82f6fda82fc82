/** What a fault of a quorum's minority may cost: a lock, if a server fails soon after a contended grant, or the answer whether one has expired. */

import { type History, type Hold, type LockRequest, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  type Grant,
  getRoundTripMs,
  getStepMs,
  getWaitEndMs,
  isUndisturbed,
  MIN_RATE,
  sharesName,
  TOLERANCE_MS,
  WAITER_LIFE_MS,
} from './conditions.js'

/** Within this time after a grant, its process begins to copy the lock to the other servers. */
const COPY_DELAY_MS = 500

/** Whether a bare majority may have granted the lock, and one of those servers has failed before the others got their copies. */
export function mayLackVotes(history: History, hold: Grant, untilMs: number): boolean {
  if (history.scenario.store !== 'quorum') return false
  const { run } = hold.request
  const grants: Grant[] = run?.requests.filter(({ method }) => method !== 'restore').map((request) => ({ request })) ?? [
    hold.origin ?? hold,
  ]
  return grants.some(({ request, startMs = Math.min(getWaitEndMs(request), untilMs) }) => {
    const { calledAtMs, names, caller } = request
    if (calledAtMs > untilMs) return false
    const isPrompt = names.length === 1 && isUndisturbed(history, [caller], calledAtMs, startMs)
    const fromMs = isPrompt ? Math.max(calledAtMs, startMs - getStepMs(history)) : calledAtMs
    const copiedAtMs = startMs + COPY_DELAY_MS + getStepMs(history)
    const isCopied = caller.process.killedAtMs > copiedAtMs && isUndisturbed(history, [caller], startMs, copiedAtMs)
    const endMs = Math.min(untilMs, isCopied ? copiedAtMs : NEVER)
    return failsBetween(history, [request, hold.request], fromMs, endMs) && isContended(history, request, fromMs, startMs)
  })
}

/**
 * A lease ends at a slightly different time on each server. If `restore()` meets an owner's lease between those times, the servers disagree,
 * and only the one that is down could decide.
 */
export function mayBeSplitByExpiry(history: History, request: LockRequest): boolean {
  const { run, calledAtMs, settledAtMs } = request
  const { failuresMs, minorityFaults, participants } = history
  const lacksServer = failuresMs.some((atMs) => atMs < settledAtMs) || getOverlapMs(minorityFaults, calledAtMs, settledAtMs) > 0
  if (run === undefined || !lacksServer) return false

  const holds = run.requests.filter((other) => sharesName(other, request)).flatMap((other) => other.holds)
  const earlier = holds.filter(({ startMs }) => startMs < calledAtMs)
  const getLatestEndMs = ({ startMs, extendedUntilMs = 0 }: Hold) => Math.max(startMs + run.ttlMs / MIN_RATE, extendedUntilMs)
  const mayHaveEnded = earlier.every(({ guaranteedUntilMs }) => guaranteedUntilMs < settledAtMs)
  return mayHaveEnded && earlier.some((hold) => getLatestEndMs(hold) + getRoundTripMs(participants) > calledAtMs)
}

/** A server that was already down has not voted. One that was slow, or reachable in one direction, may have. */
function failsBetween(history: History, requests: readonly LockRequest[], fromMs: number, untilMs: number): boolean {
  const { minorityFaults, failuresMs, partialLossesMs } = history
  const faults = minorityFaults.filter(({ process }) => process === undefined || requests.some(({ caller }) => caller.process === process))
  return (
    [...failuresMs, ...partialLossesMs].some((atMs) => atMs > fromMs && atMs < untilMs) ||
    faults.some((fault) => fault.fromMs < untilMs && (fault.isDown ? fault.fromMs : fault.untilMs) > fromMs)
  )
}

/** Whether another request may have had the vote of a server in this period. */
function isContended(history: History, request: LockRequest, fromMs: number, untilMs: number): boolean {
  const transitMs = 2 * getRoundTripMs(history.participants) + TOLERANCE_MS
  return history.requests.some((other) => {
    const { caller, calledAtMs, settledAtMs, holds, options, run } = other
    if (other === request || calledAtMs > untilMs + transitMs || !sharesName(other, request)) return false
    const endMs = Math.max(settledAtMs, ...holds.map(({ releasedAtMs }) => releasedAtMs)) + transitMs
    const leaseMs = Math.max(options.ttlMs, ...holds.map(({ longestLeaseMs }) => longestLeaseMs))
    const { killedAtMs } = caller.process
    if (killedAtMs < endMs || !isUndisturbed(history, [caller], calledAtMs, endMs))
      return Math.min(killedAtMs, endMs) + WAITER_LIFE_MS + leaseMs > fromMs
    const isKept = holds.some(({ isTransferred }) => isTransferred || (run !== undefined && run.releases.length === 0))
    return endMs + (isKept ? leaseMs : (options.minHoldMs ?? 0)) > fromMs
  })
}
