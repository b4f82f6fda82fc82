/** The promises that a rate limiter wastes neither time nor quota. */

import type { RateLimitStatus } from '../../../src/rate-limit/index.js'
import { type History, type LimitedCall, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import { formatMs, getRunningMs, getStepMs, type Invariant, isOrderly, MIN_RATE, TOLERANCE_MS } from './conditions.js'
import { getLeftovers, getMaxSlots, getMaxUsage, getResults, getWaitEndMs, mayBePaused } from './limiter-usage.js'
import type { Tally } from './tally.js'
import { outlastsSilence, SILENCE_LIMIT_MS } from './time-limits.js'

/** How long a call waits for the first response about a lock, for the usage in its error, and for the confirmation of a grant. */
const FIRST_RESPONSE_MS = 250
const LOOKUP_MS = 100
const CONFIRMATION_MS = 1_000
/** How long a call waits for the extension of its permits, for their release, and for the release of its slot. */
const EXTENSION_MS = 3_000
const RELEASE_MS = 1_000
const SLOT_RELEASE_MS = 5_000
/** The store learns with the next poll that one of several calls of a process has stopped waiting. */
const MAX_POLL_INTERVAL_MS = 5_000
/** How long the calls that have waited for a pause of two seconds get to catch up. */
const RECOVERY_MS = 10_000

export const LIMITER_PROGRESS: Record<string, Invariant> = {
  *'waitMs of a limited call'(history, tally) {
    for (const call of history.limitedCalls.filter(({ waitMs }) => waitMs > 0 && waitMs < NEVER)) {
      const { caller, calledAtMs, waitMs, error, label } = call
      const endMs = getWaitEndMs(call)
      const isEarly =
        error?.code === 'LOCK_TIMEOUT' && endMs - calledAtMs < MIN_RATE * waitMs - TOLERANCE_MS * (1 + caller.process.stalls.length)
      if (isLate(history, tally, call, calledAtMs, waitMs + getOvertimeMs(history, call)) || isEarly)
        yield [endMs, `${label} waits ${formatMs(endMs - calledAtMs)} with a waitMs of ${waitMs}`]
    }
  },

  *'signal of a limited call'(history, tally) {
    for (const call of history.limitedCalls.filter(({ waitMs }) => waitMs > 0)) {
      const { abortedAtMs, label } = call
      const endMs = getWaitEndMs(call)
      if (abortedAtMs < endMs && isLate(history, tally, call, abortedAtMs, getRollbackMs(history, call)))
        yield [endMs, `${label} waits ${formatMs(endMs - abortedAtMs)} after its signal has aborted`]
    }
  },

  /** If there is room for any of the waiting calls, one of them starts. */
  *'a limited call starts if there is room'(history, tally) {
    const { limitedCalls } = history
    const limitMs = getLockCount(history) * getStepMs(history)
    // Only the end of a wait can take room away, so the last part of the time between two of them has the most.
    let previousMs = 0
    for (const untilMs of limitedCalls
      .map(getWaitEndMs)
      .map((endMs) => Math.min(endMs, Number.MAX_VALUE))
      .sort((a, b) => a - b)) {
      const fromMs = untilMs - limitMs
      const isQuiet = previousMs < fromMs
      previousMs = untilMs
      if (!isQuiet) continue
      const waiting = limitedCalls.filter((call) => call.calledAtMs < untilMs && getWaitEndMs(call) >= untilMs)
      const first = waiting.find(({ calledAtMs }) => calledAtMs < fromMs)
      const others = limitedCalls.filter((call) => getWaitEndMs(call) < untilMs)
      if (first === undefined || !tally.checks(getLeftovers(history, fromMs, untilMs), { pause: mayBePaused(history, fromMs, untilMs) }))
        continue
      if (hasRoom(history, others, Math.max(...waiting.map(({ weight }) => weight)), fromMs, untilMs))
        yield [untilMs, `${first.label} waits for more than ${formatMs(limitMs)} while there is room`]
    }
  },

  *'a single attempt gets free quota'(history, tally) {
    for (const call of history.limitedCalls) {
      const { waitMs, startMs, error, calledAtMs, settledAtMs, weight, label } = call
      if (waitMs > 0 || startMs < NEVER || settledAtMs === NEVER || (error !== undefined && error.code !== 'LOCK_TIMEOUT')) continue
      if (!tally.checks(getLeftovers(history, calledAtMs, settledAtMs), { pause: mayBePaused(history, calledAtMs, settledAtMs) })) continue
      const others = history.limitedCalls.filter((other) => other !== call && other.calledAtMs < settledAtMs)
      if (hasRoom(history, others, weight, calledAtMs, settledAtMs)) yield [settledAtMs, `${label} is refused while there is room`]
    }
  },

  *'status() shows the free quota'(history, tally) {
    const { maxCalls, maxWeight } = history.scenario.rateLimit
    const stepMs = getStepMs(history)
    for (const { calledAtMs, settledAtMs, result, label } of getResults<RateLimitStatus>(history, 'status')) {
      if (!tally.checks(getLeftovers(history, calledAtMs, settledAtMs))) continue
      const made = history.limitedCalls.filter((call) => call.calledAtMs < settledAtMs)
      const { calls, weight } = getMaxUsage(history, made, calledAtMs)
      const mayWait = made.filter((call) => getWaitEndMs(call) + stepMs + MAX_POLL_INTERVAL_MS > calledAtMs)
      const isOverstated = result.calls > (maxCalls === undefined ? 0 : calls) || result.weight > (maxWeight === undefined ? 0 : weight)
      const isFree = made.every((call) => getWaitEndMs(call) + stepMs < calledAtMs) && hasRoom(history, made, 1, calledAtMs, settledAtMs)
      // With several locks, a call can be between two of them.
      const isWaiting = (call: LimitedCall) => call.calledAtMs < calledAtMs - stepMs && getWaitEndMs(call) > settledAtMs + stepMs
      const isQuiet = made.every((call) => Math.abs(getWaitEndMs(call) - calledAtMs) > 2 * stepMs)
      const minWaiting = getLockCount(history) === 1 && isQuiet && made.some((call) => call.waitMs > 0 && isWaiting(call)) ? 1 : 0
      if (isOverstated || result.waiting < minWaiting || result.waiting > mayWait.length || (isFree && result.retryAfterMs > 0))
        yield [
          settledAtMs,
          `${label} is ${JSON.stringify(result)}, with at most ${calls} calls, the weight ${weight} and ${mayWait.length} waiting`,
        ]
    }
  },

  /** Calls keep starting even while a backlog grows, so the other invariants miss it. This workload never uses up a quota. */
  *'the backlog of a pause is bounded'(history, tally) {
    const [pause] = history.pauses
    if (history.scenario.workload !== 'distantLimit' || pause === undefined) return
    tally.checks()
    const fromMs = pause.calledAtMs + pause.durationMs + RECOVERY_MS
    const limitMs = getLockCount(history) * getStepMs(history)
    const later = history.limitedCalls.filter(({ calledAtMs }) => calledAtMs > fromMs)
    const slowCount = later.filter(({ calledAtMs, startMs }) => startMs - calledAtMs > limitMs).length
    // A backlog delays most calls, and contention for a row only some.
    if (tally.allow({ 'slow calls': slowCount }) > later.length / 2)
      yield [fromMs, `${slowCount} of ${later.length} calls wait for more than ${formatMs(limitMs)}, long after ${pause.label} has ended`]
  },
}

/** How many locks a call acquires, one after the other. */
function getLockCount({ scenario }: History): number {
  const { maxCalls, maxWeight, concurrency } = scenario.rateLimit
  return (maxCalls !== undefined && maxWeight !== undefined ? 3 : 1) + (concurrency === undefined ? 0 : 1)
}

/** Whether the other calls leave room for one with this weight, throughout the period. */
function hasRoom(history: History, others: readonly LimitedCall[], weight: number, fromMs: number, untilMs: number): boolean {
  const { maxCalls = NEVER, maxWeight = NEVER, concurrency = NEVER } = history.scenario.rateLimit
  const usage = getMaxUsage(history, others, fromMs)
  const fits = usage.calls < maxCalls && usage.weight + weight <= maxWeight && getMaxSlots(history, others, fromMs) < concurrency
  return fits && !mayBePaused(history, fromMs, untilMs)
}

/** The release of a slot has no time limit while the store responds to other requests. */
function isLate(history: History, tally: Tally, call: LimitedCall, sinceMs: number, limitMs: number): boolean {
  const endMs = getWaitEndMs(call)
  const lateMs = getRunningMs(call.caller, sinceMs, endMs) - limitMs
  const isStrict = history.scenario.rateLimit.concurrency === undefined || isOrderly(history, call.calledAtMs, endMs)
  tally.checks()
  tally.allow({ 'release of a slot after a fault': Number(!isStrict) })
  return lateMs > 0 && (isStrict || outlastsSilence(call, endMs - lateMs - SILENCE_LIMIT_MS, endMs))
}

/** How long a call can take to give up. It returns what it has, and describes a timeout. A stall gives it more time to read a reply. */
function getRollbackMs(history: History, call: LimitedCall): number {
  const { caller, calledAtMs } = call
  const endMs = getWaitEndMs(call)
  const releaseMs = RELEASE_MS + (history.scenario.rateLimit.concurrency === undefined ? 0 : SLOT_RELEASE_MS)
  const graceMs = Math.min(RELEASE_MS, getOverlapMs(caller.process.stalls, calledAtMs, endMs))
  const limitMs = isOrderly(history, calledAtMs, endMs) ? Math.min(releaseMs, getStepMs(history)) : releaseMs
  return limitMs + 2 * LOOKUP_MS + graceMs + TOLERANCE_MS
}

/** After its deadline, a call still takes what is free, and extends its permits. */
function getOvertimeMs(history: History, call: LimitedCall): number {
  const isHealthy = isOrderly(history, call.calledAtMs, getWaitEndMs(call))
  const lockMs = FIRST_RESPONSE_MS + (isHealthy ? getStepMs(history) : CONFIRMATION_MS)
  return getLockCount(history) * lockMs + (isHealthy ? 0 : EXTENSION_MS + RELEASE_MS) + getRollbackMs(history, call)
}
