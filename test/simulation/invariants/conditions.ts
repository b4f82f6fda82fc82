/** The conditions under which the manual makes its promises. */

import { type Call, type History, type Hold, type LockRequest, NEVER, type Participant } from '../history.js'
import { getOverlapMs, type Period } from '../world/world.js'

/** Yields the time and the description of each violation. */
export type Invariant = (history: History) => Iterable<readonly [atMs: number, message: string]>

/** For timers, which have a resolution of 1 ms, and for the simulated execution time. */
export const TOLERANCE_MS = 10
/** How long a fault can have effects: until a request has timed out and was retried, or a waiter has polled. */
const AFTERMATH_MS = 12_000
/** A process uses a reading of the server's clock for up to this long. */
const SAMPLE_AGE_MS = 10_000
const REVOKING_METHODS = new Set(['forceRelease', 'forceReleaseHolder', 'steal'])

export const sharesName = (a: Call, b: Call): boolean => a.names.some((name) => b.names.includes(name))
export const isSameLock = (a: Hold, b: Hold): boolean => (a.origin ?? a) === (b.origin ?? b)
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

/** The time for which a process was running, on its own clock. */
export function getRunningMs({ process }: Participant, fromMs: number, untilMs: number): number {
  const endMs = Math.min(untilMs, process.killedAtMs)
  return (endMs - fromMs - getOverlapMs([...process.stalls, ...process.wakeUps], fromMs, endMs)) * process.rate
}

/** The longest round trip without a fault. */
export function getRoundTripMs(participants: readonly Participant[]): number {
  return 3 * Math.max(...participants.map(({ link }) => link.latencyMs)) + 1
}

/** Whether no stall, network fault or outage has affected these processes. */
export function isUndisturbed({ outages }: History, participants: readonly Participant[], fromMs: number, untilMs: number): boolean {
  const isClear = (periods: readonly Period[]) => getOverlapMs(periods, fromMs - AFTERMATH_MS, untilMs) === 0
  return isClear(outages) && participants.every(({ process }) => isClear(process.disturbances))
}

/** Whether data was deleted, or the server's clock was set forward. */
export function hasLostData({ deletionsMs, clockChanges }: History, fromMs: number, untilMs: number): boolean {
  return (
    deletionsMs.some((atMs) => atMs >= fromMs && atMs <= untilMs) ||
    clockChanges.some(({ atMs, byMs }) => byMs > 0 && atMs + SAMPLE_AGE_MS >= fromMs && atMs <= untilMs)
  )
}

/** Whether a call can have had an effect in this period. One that has failed may be executed at any later time. */
export function mayTakeEffect(call: Call, fromMs: number, untilMs: number): boolean {
  const doneAtMs = (call as LockRequest).holds?.[0]?.startMs ?? (call.error === undefined ? call.settledAtMs : NEVER)
  return call.calledAtMs <= untilMs && doneAtMs >= fromMs
}

/** Whether the lock may have been taken from its holder by `untilMs`, in one of the ways that the guarantees exclude. */
export function mayBeRevoked(history: History, hold: Hold, untilMs: number): boolean {
  const fromMs = getGrantRequestedMs(history, hold)
  const revokes = (call: Call) => REVOKING_METHODS.has(call.method) && call !== hold.request && sharesName(call, hold.request)
  return hasLostData(history, fromMs, untilMs) || history.calls.some((call) => revokes(call) && mayTakeEffect(call, fromMs, untilMs))
}

/** The earliest time at which the store can have granted the lock. Overlapping requests of one process can share a grant. */
export function getGrantRequestedMs({ requests }: History, hold: Hold): number {
  const { request } = hold.origin ?? hold
  let fromMs = request.calledAtMs
  for (const other of requests.toReversed()) {
    const endMs = other.holds.at(-1)?.releasedAtMs ?? other.settledAtMs
    if (other.caller === request.caller && sharesName(other, request) && endMs + TOLERANCE_MS >= fromMs)
      fromMs = Math.min(fromMs, other.calledAtMs)
  }
  return fromMs
}
