/** The promises of `once()`. */

import { type History, type Hold, type LockRequest, NEVER, returnsNothing } from '../history.js'
import { getOverlapMs } from '../world/world.js'
import {
  formatMs,
  getDisorder,
  getOtherHolds,
  getQueuedByMs,
  getRevocations,
  getStepMs,
  getWaitEndMs,
  hasWorked,
  type Invariant,
  isJob,
  MIN_RATE,
  mayTakeEffect,
  sharesName,
  TOLERANCE_MS,
} from './conditions.js'

/** The next run may start early by this share of the interval. */
const EARLY_SHARE = 0.1

const isStoredRun = ({ request, isReleased }: Hold): boolean => isJob(request) && isReleased === true

export const JOBS: Record<string, Invariant> = {
  *'one run per interval'(history, tally) {
    for (const hold of history.holds.filter(isStoredRun)) {
      const keepUntilMs = Math.min(getKeepUntilMs(hold), getShortenedUntilMs(history, hold))
      const [next] = getOtherHolds(history, hold, hold.startMs, keepUntilMs - TOLERANCE_MS)
      const untilMs = next?.startMs ?? keepUntilMs
      const isForgotten = history.calls.some((call) => call.method === 'forget' && mayTakeEffect(call, hold.endMs, untilMs))
      const revocations = [hold, next ?? hold].map((one) => getRevocations(history, one, untilMs))
      if (tally.checks(...revocations, { 'forget()': isForgotten }) && next !== undefined)
        yield [
          next.startMs,
          `${next.request.label} runs ${formatMs(keepUntilMs - next.startMs)} before the result of ${hold.request.label} expires`,
        ]
    }
  },

  *'concurrent callers share a run'(history, tally) {
    for (const hold of history.holds.filter(isStoredRun)) {
      for (const request of history.requests.filter((other) => other !== hold.request && sharesName(other, hold.request))) {
        const startMs = getWaitEndMs(request)
        if (request.calledAtMs > hold.endMs || startMs < hold.endMs) continue
        const isChecked = tally.checks(
          { 'not yet queued': getQueuedByMs(history, request) > hold.endMs, 'shorter interval': isStaleFor(hold, request) },
          getDisorder(history, request.calledAtMs, startMs),
          ...[hold, ...request.holds].map((one) => getRevocations(history, one, startMs)),
        )
        if (isChecked && request.holds.some(hasWorked))
          yield [startMs, `${request.label} runs, although it was waiting for ${hold.request.label}`]
      }
    }
  },

  *'a result expires'(history, tally) {
    const clockChange = { "change of a server's clock": history.clockChanges.length > 0 }
    for (const request of history.requests) {
      const { calledAtMs, settledAtMs, label } = request
      const run = findSharedRun(history, request)
      if (run === undefined || !tally.checks(clockChange, getDisorder(history, run.calledAtMs, run.settledAtMs))) continue
      const { keepMs, everyMs = keepMs } = run.options
      const lateMs = calledAtMs - run.settledAtMs - Number(everyMs) / MIN_RATE - getStepMs(history)
      if (lateMs > 0) yield [settledAtMs, `${label} gets the result of ${run.label}, ${formatMs(lateMs)} after it has expired`]
    }
  },

  *results(history, tally) {
    const { requests, holds } = history
    for (const { method, result, error, settledAtMs, label, holds: own } of requests) {
      if (!['once', 'using'].includes(method) || error !== undefined || settledAtMs === NEVER) continue
      tally.checks()
      const candidates = own.length > 0 ? own.slice(0, 1) : holds.filter(({ request, startMs }) => isJob(request) && startMs <= settledAtMs)
      const runs = candidates.filter(
        ({ request, hasFailed }) => !hasFailed && result === (returnsNothing(request) ? undefined : request.label),
      )
      if (runs.length === 0) yield [settledAtMs, `${label} resolves to ${result}`]
      else if (own.length === 0 && runs.every((run) => hadLostLock(history, run)))
        yield [settledAtMs, `${label} gets the result of ${result}, which had lost its lock`]
    }
  },
}

/** Returns the run whose result a call has received. Runs that return nothing are alike, so the one that lasts longest stands for them. */
function findSharedRun({ requests }: History, { method, result, error, holds, settledAtMs }: LockRequest): LockRequest | undefined {
  const hasSharedResult = method === 'once' && holds.length === 0 && error === undefined && settledAtMs < NEVER
  if (!hasSharedResult) return undefined
  if (result !== undefined) return requests.find(({ label }) => label === result)

  const getEndMs = (run: LockRequest) => run.settledAtMs + Number(run.options.everyMs)
  const runs = requests.filter((run) => returnsNothing(run) && run.holds.some(({ startMs }) => startMs <= settledAtMs))
  return runs.sort((a, b) => getEndMs(a) - getEndMs(b)).at(-1)
}

/** Whether the call has a shorter interval than the run, which had passed between the two calls. */
function isStaleFor({ request: run }: Hold, { options, calledAtMs }: LockRequest): boolean {
  const { everyMs = NEVER } = options
  const isShorter = everyMs < (run.options.everyMs ?? Number(run.options.keepMs))
  return isShorter && calledAtMs - run.calledAtMs > MIN_RATE * (1 - EARLY_SHARE) * everyMs
}

/** Whether a run was told of a loss, or had a successor, before its callback returned. */
function hadLostLock(history: History, run: Hold): boolean {
  const { startMs, lostAtMs, releasedAtMs, token } = run
  return lostAtMs < releasedAtMs || getOtherHolds(history, run, startMs, releasedAtMs).some((next) => next.token > token)
}

/** A call with a shorter interval applies that to the run. Its own interval, counted from either call, must still pass. */
function getShortenedUntilMs({ requests }: History, hold: Hold): number {
  const { options, calledAtMs } = hold.request
  const keepUntilMs = getKeepUntilMs(hold)
  let untilMs = NEVER
  for (const other of requests) {
    const { everyMs = NEVER } = other.options
    const isShorter = everyMs < (options.everyMs ?? Number(options.keepMs))
    const seesResult = sharesName(other, hold.request) && other.calledAtMs < keepUntilMs && other.settledAtMs >= hold.startMs
    if (isShorter && seesResult)
      untilMs = Math.min(untilMs, Math.min(calledAtMs, other.calledAtMs) + MIN_RATE * (1 - EARLY_SHARE) * everyMs)
  }
  return untilMs
}

/** The call marks a tick of the schedule. A run that starts after later ticks is that of the latest. */
function getKeepUntilMs({ request, startMs, endMs }: Hold): number {
  const { options, calledAtMs, caller } = request
  if (options.everyMs === undefined) return endMs + MIN_RATE * Number(options.keepMs)
  const unseenMs = getOverlapMs([...caller.process.freezes, ...caller.process.preemptions], calledAtMs, startMs)
  const missedTicks = Math.max(0, Math.floor((MIN_RATE * (startMs - calledAtMs - unseenMs) - TOLERANCE_MS) / options.everyMs + EARLY_SHARE))
  return calledAtMs + MIN_RATE * (missedTicks + 1 - EARLY_SHARE) * options.everyMs
}
