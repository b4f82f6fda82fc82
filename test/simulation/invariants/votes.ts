/** The one way in which a fault of a quorum's minority may cost a lock: a server fails soon after a contended grant. */

import { type History, type LockRequest, NEVER } from '../history.js'
import {
  type Grant,
  getRoundTripMs,
  getStepMs,
  getWaitEndMs,
  isUndisturbed,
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
