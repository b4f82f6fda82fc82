/** The least and the most that the store can count for a rate limiter, as far as the applications can tell. */

import { type Call, type History, type LimitedCall, NEVER, type Pause } from '../history.js'
import { getDisorder, getStepMs, hasLostData, isOrderly, MIN_RATE, mayTakeEffect, TOLERANCE_MS, WAITER_LIFE_MS } from './conditions.js'
import { getQuotaLimits } from './loss-limits.js'
import { applies, type Exceptions } from './tally.js'

/** A permit outlasts its window by 1% for the drift of clocks, and by another 1% if it is pooled or merged. The clocks drift too. */
const MAX_PERMIT_SHARE = 1.03
/** The first 1% is at most a second, so in a long window, only the 1% of a pool remains. */
const MAX_DRIFT_MARGIN_MS = 1_010
const MAX_POOLED_SHARE = 1.01

export interface Usage {
  readonly calls: number
  readonly weight: number
}

/** The calls whose callback has started. */
export function getStartedCalls({ limitedCalls }: History): LimitedCall[] {
  return limitedCalls.filter(({ startMs }) => startMs < NEVER)
}

/** When the call started, settled without starting, or was killed. */
export function getWaitEndMs({ startMs, settledAtMs, caller }: LimitedCall): number {
  return Math.min(startMs, settledAtMs, caller.process.killedAtMs)
}

export function needsQuota({ scenario }: History, weight: number): boolean {
  return scenario.rateLimit.maxCalls !== undefined || weight > 0
}

/** The earliest time at which a call that has started can have got the last of its permits. */
export function getLastGrantMs(history: History, { calledAtMs, startMs }: LimitedCall): number {
  return isOrderly(history, calledAtMs, startMs) ? Math.max(calledAtMs, startMs - getStepMs(history)) : calledAtMs
}

/** With two limits, a call can keep one permit while it waits for the other. */
export function getFirstGrantMs(history: History, call: LimitedCall): number {
  const { maxCalls, maxWeight } = history.scenario.rateLimit
  return maxCalls === undefined || maxWeight === undefined ? getLastGrantMs(history, call) : call.calledAtMs
}

/** Whether the limiter may have been reset in this period, or the store has lost data. */
export function mayBeCleared(history: History, fromMs: number, untilMs: number): boolean {
  return hasLostData(history, fromMs, untilMs) || history.resets.some((reset) => mayTakeEffect(reset, fromMs, untilMs))
}

/** Why quota that was used in this period may be used again. Unlike {@link mayBeCleared}, it takes the grace period into account. */
export function getReuses(history: History, fromMs: number, untilMs: number): Exceptions {
  return { reset: history.resets.some((reset) => mayTakeEffect(reset, fromMs, untilMs)), ...getQuotaLimits(history, fromMs, untilMs) }
}

export const mayBeReused = (history: History, fromMs: number, untilMs: number): boolean => applies(getReuses(history, fromMs, untilMs))

/** The quota that must count for the callbacks that started by `startedByMs`, at any time from `fromMs` to `untilMs`. */
export function getMinUsage(history: History, fromMs: number, untilMs: number, startedByMs: number, isExcused = mayBeCleared): Usage {
  const { windowMs } = history.scenario.rateLimit
  let [calls, weight] = [0, 0]
  for (const call of history.limitedCalls) {
    const { startMs, endMs, settledAtMs, actualWeight = call.weight } = call
    const isInWindow = startMs <= startedByMs && startMs > untilMs - windowMs && !call.isPreempted
    if (isInWindow && !isExcused(history, call.calledAtMs, untilMs)) {
      calls += 1
      weight += endMs <= untilMs ? Math.min(call.weight, actualWeight) : call.weight
    }
    const hasExcess = actualWeight > call.weight && settledAtMs < fromMs && endMs > untilMs - MIN_RATE * windowMs + TOLERANCE_MS
    if (hasExcess && isCorrected(history, call) && !isExcused(history, call.calledAtMs, untilMs)) weight += actualWeight - call.weight
  }
  return { calls, weight }
}

/** A closed locksmith makes no corrections. The warning about a failed one is not repeated. */
export function isCorrected(history: History, { caller, calledAtMs, settledAtMs }: LimitedCall): boolean {
  const hasWarning = caller.warnings.some(({ code, atMs }) => code === 'CORRECTION' && atMs <= settledAtMs)
  return caller.closedAtMs > settledAtMs && (!hasWarning || isOrderly(history, calledAtMs, settledAtMs))
}

/** The quota that these calls can have at any time from `fromMs` on, apart from {@link getLeftovers}. One that has not started may have it all. */
export function getMaxUsage(history: History, limitedCalls: readonly LimitedCall[], fromMs: number): Usage {
  const stepMs = getStepMs(history)
  const { windowMs } = history.scenario.rateLimit
  const lifeMs = Math.min(MAX_PERMIT_SHARE * windowMs, MAX_POOLED_SHARE * windowMs + MAX_DRIFT_MARGIN_MS) + stepMs
  let [calls, weight] = [0, 0]
  for (const call of limitedCalls) {
    const { startMs, settledAtMs, actualWeight = call.weight } = call
    // A permit that was requested from a slow store keeps its larger margin, however long it waits.
    const marginMs = isOrderly(history, call.calledAtMs, call.calledAtMs) ? 0 : windowMs
    if ((startMs < NEVER ? startMs + lifeMs + marginMs : getWaitEndMs(call) + stepMs) > fromMs) {
      calls += 1
      weight += settledAtMs < fromMs ? Math.min(call.weight, actualWeight) : call.weight
    }
    if (actualWeight > call.weight && settledAtMs + lifeMs > fromMs) weight += actualWeight - call.weight
  }
  return { calls, weight }
}

/** How many of these calls can have a concurrency slot at any time from `fromMs` on, apart from {@link getLeftovers}. */
export function getMaxSlots(history: History, limitedCalls: readonly LimitedCall[], fromMs: number): number {
  const sinceMs = fromMs - getStepMs(history)
  return limitedCalls.filter(({ settledAtMs, caller }) => Math.min(settledAtMs, caller.process.killedAtMs) > sinceMs).length
}

/** Returns a pause that the store must have from `fromMs` to `untilMs`. */
export function findPause(history: History, fromMs: number, untilMs: number): Pause | undefined {
  return history.pauses.find(
    (pause) =>
      pause.error === undefined &&
      pause.settledAtMs < fromMs &&
      getMinPauseEndMs(pause) > untilMs &&
      !mayBeCleared(history, pause.calledAtMs, untilMs),
  )
}

export function getMinPauseEndMs({ calledAtMs, durationMs, caller }: Pause): number {
  // The package rounds the duration of each suspend up.
  return calledAtMs + MIN_RATE * durationMs - TOLERANCE_MS * (1 + caller.process.stalls.length)
}

function getMaxPauseEndMs(history: History, { calledAtMs, settledAtMs, durationMs, caller }: Pause): number {
  const sentByMs = Math.max(calledAtMs, Math.min(settledAtMs, caller.process.killedAtMs))
  return sentByMs + MAX_PERMIT_SHARE * durationMs + getStepMs(history)
}

export function mayBePaused(history: History, fromMs: number, untilMs: number): boolean {
  return history.pauses.some((pause) => pause.calledAtMs < untilMs && getMaxPauseEndMs(history, pause) > fromMs)
}

/** Why a fault may have left something behind in this period: a queue entry, a slot, or a permit whose reply was lost. */
export function getLeftovers(history: History, fromMs: number, untilMs: number): Exceptions {
  const { scenario, participants, clockChanges, minorityFaults } = history
  const sinceMs = fromMs - WAITER_LIFE_MS - Math.max(scenario.rateLimit.windowMs, ...scenario.leasesMs)
  const isRecent = (atMs: number) => atMs > sinceMs && atMs < untilMs
  return {
    ...getDisorder(history, sinceMs, untilMs),
    'killed process': participants.some(({ process }) => isRecent(process.killedAtMs)),
    // A clock that is set back prolongs every permit by as much.
    "change of a server's clock": clockChanges.some(({ atMs, byMs }) => atMs + Math.max(0, -byMs) > sinceMs && atMs < untilMs),
    'impaired quorum': minorityFaults.some((fault) => fault.untilMs > sinceMs && fault.fromMs < untilMs),
  }
}

/** The calls of a method that have a result. */
export function getResults<T>({ calls }: History, method: string): (Call & { readonly result: T })[] {
  return calls.filter((call): call is Call & { result: T } => call.method === method && call.result !== undefined)
}
