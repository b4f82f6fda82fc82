/** The promises of a rate limiter that hold in every failure. */

import type { RateLimitStatus } from '../../../src/rate-limit/index.js'
import { type LimitedCall, NEVER } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import { formatMs, getSetBackMs, type Invariant, isOnDatabase, isOnImpairedQuorum, MIN_RATE, TOLERANCE_MS } from './conditions.js'
import {
  findPause,
  getFirstGrantMs,
  getLastGrantMs,
  getMinPauseEndMs,
  getMinUsage,
  getResults,
  getReuses,
  getStartedCalls,
  isCorrected,
  mayBeCleared,
  mayBeReused,
  needsQuota,
} from './limiter-usage.js'
import { getSlotLimits } from './loss-limits.js'
import { applies } from './tally.js'

export const LIMITER_SAFETY: Record<string, Invariant> = {
  /** A reset, or a loss of data that the grace period does not cover, excuses only the calls that were made before it. */
  *'rate limit'(history, tally) {
    const { windowMs, maxCalls = NEVER, maxWeight = NEVER } = history.scenario.rateLimit
    for (const call of getStartedCalls(history)) {
      const { calledAtMs, startMs, label } = call
      if (!tally.checks({ 'paused at its start': call.isPreempted }, getReuses(history, calledAtMs, startMs))) continue
      tally.allow({ 'reset or lost data in the window': Number(mayBeReused(history, startMs - windowMs, startMs)) })
      tally.allow({ 'failed correction': Number((call.actualWeight ?? 0) > call.weight && !isCorrected(history, call)) })
      const { calls, weight } = getMinUsage(history, getFirstGrantMs(history, call), startMs, startMs, mayBeReused)
      if (calls > maxCalls || (call.weight > 0 && weight > maxWeight))
        yield [startMs, `${label} starts as one of ${calls} calls with the weight ${weight} within ${windowMs} ms`]
    }
  },

  /** As in "mutual exclusion", a call counts as excused even if only its end is. */
  *concurrency(history, tally) {
    const { concurrency } = history.scenario.rateLimit
    if (concurrency === undefined) return
    const started = getStartedCalls(history)
    for (const call of started) {
      const { caller, startMs, endMs, isPreempted } = call
      const runsUntilMs = Math.max(startMs, Math.min(endMs, caller.process.killedAtMs, caller.closedAtMs))
      tally.checks({ 'paused at its start': isPreempted }, getSlotLimits(history, call, runsUntilMs))
      if (isPreempted) continue

      const active = started.filter((one) => one.startMs <= startMs && one.endMs > startMs)
      const running = active.filter((one) => !one.isPreempted && hasSlot(one, startMs))
      tally.allow({ 'lost slot': active.length - running.length })
      if (running.length <= concurrency) continue

      const entitled = running.filter((one) => !applies(getSlotLimits(history, one, startMs)))
      if (entitled.length > concurrency) yield [startMs, `${entitled.map(({ label }) => label).join(' and ')} run together`]
    }
  },

  *pause(history, tally) {
    for (const call of history.pauses.length > 0 ? getStartedCalls(history) : []) {
      const { startMs, weight, label } = call
      const grantedAtMs = getLastGrantMs(history, call)
      const met = history.pauses.filter(
        (one) => one.error === undefined && one.settledAtMs < startMs && getMinPauseEndMs(one) > call.calledAtMs,
      )
      if (met.length === 0 || !needsQuota(history, weight)) continue
      const isChecked = tally.checks({
        'paused at its start': call.isPreempted,
        'quota from before the pause': met.every(({ settledAtMs }) => settledAtMs >= grantedAtMs),
        'reset or lost data': met.every(({ calledAtMs }) => mayBeCleared(history, calledAtMs, startMs)),
      })
      const pause = isChecked ? findPause(history, grantedAtMs, startMs) : undefined
      if (pause !== undefined) yield [startMs, `${label} starts ${formatMs(getMinPauseEndMs(pause) - startMs)} before ${pause.label} ends`]
    }
  },

  *'status() shows the used quota'(history, tally) {
    const { maxCalls, maxWeight } = history.scenario.rateLimit
    for (const call of getResults<RateLimitStatus>(history, 'status')) {
      const { calledAtMs, settledAtMs, result, label } = call
      // A quorum lists a holder only if a majority reports it, and one of its servers may not reply.
      if (!tally.checks({ 'impaired quorum': isOnImpairedQuorum(history, call) })) continue
      // A database reads its clock before the rows. If the clock is set back in between, their times seem earlier by as much.
      const aheadMs = isOnDatabase(history) ? getSetBackMs(history, calledAtMs, settledAtMs) : 0
      const untilMs = settledAtMs + tally.allow({ 'clock set back during a lookup': aheadMs })
      const { calls, weight } = getMinUsage(history, calledAtMs, untilMs, calledAtMs)
      const pause = findPause(history, calledAtMs, untilMs)
      const pausedMs = pause === undefined ? 0 : MIN_RATE * (getMinPauseEndMs(pause) - untilMs)
      const isUnderstated = (maxCalls !== undefined && result.calls < calls) || (maxWeight !== undefined && result.weight < weight)
      if (isUnderstated || result.retryAfterMs < pausedMs - TOLERANCE_MS)
        yield [
          settledAtMs,
          `${label} is ${JSON.stringify(result)}, with ${calls} calls, the weight ${weight} and a pause of ${formatMs(pausedMs)}`,
        ]
    }
  },

  *'the result of a limited call'({ limitedCalls }, tally) {
    for (const { startMs, endMs, abortedAtMs, settledAtMs, result, error, label } of limitedCalls) {
      tally.checks()
      const { value = result } = Object(result)
      if (startMs > abortedAtMs && startMs < NEVER) yield [startMs, `${label} starts after its signal has aborted`]
      if (startMs < NEVER && settledAtMs < NEVER && (endMs > settledAtMs || (error === undefined ? value !== label : 'code' in error)))
        yield [settledAtMs, `${label} does not settle as its callback did`]
    }
  },
}

/** A callback cannot be stopped, so it runs on if its slot is lost after it has started. A stalled process reports that late. */
function hasSlot({ caller, calledAtMs, startMs }: LimitedCall, atMs: number): boolean {
  const { stalls, wakeUps, freezes, killedAtMs } = caller.process
  return (
    Math.min(killedAtMs, caller.closedAtMs) > atMs &&
    !caller.slotLossesMs.some((lostAtMs) => lostAtMs > startMs && lostAtMs <= atMs) &&
    getOverlapMs([...stalls, ...wakeUps], startMs, atMs) === 0 &&
    // After a freeze, the signal of a lock aborts late.
    (startMs === atMs || getOverlapMs(freezes, calledAtMs, atMs) === 0)
  )
}
