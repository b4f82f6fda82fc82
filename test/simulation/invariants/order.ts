/** The promises that a free lock is granted, and to the right request. */

import { type Call, type History, type Hold, type LockRequest, NEVER } from '../history.js'
import { getOverlapMs, type Period } from '../world/world.js'
import {
  dependsOnWrongClock,
  formatMs,
  getDisorder,
  getGaps,
  getGracePeriods,
  getQueuedByMs,
  getRevocations,
  getRoundTripMs,
  getStepMs,
  getWaitEndMs,
  type Invariant,
  isOrderly,
  isUndisturbed,
  isWellSized,
  mayBeRevoked,
  POLL_MS,
  RECOVERY_MS,
  sharesName,
  TOLERANCE_MS,
  TURN_LEASE_MS,
  WAITER_LIFE_MS,
} from './conditions.js'

const CLAIM_WINDOW_MS = 5_000
/** A waiter that has sent a request this recently is assigned its full lease. */
const RECENT_REQUEST_MS = 250
const HAND_OVER_LIMIT = 16
const HAND_OVER_MS = 50
/** The holder's process learns of another waiter by a notification, or by this poll. */
const WATCH_INTERVAL_MS = 100
const ROUND_TRIPS_TO_ACQUIRE = 20
const REDIS_TIMEOUT_MS = 2_000
/** The longest interval between two attempts to subscribe on Redis, and the timeout of one. */
const MAX_RESUBSCRIBE_MS = 35_000
/** On PostgreSQL, a waiter that was far back in the queue polls this much later, so it takes longer to make up for a lost notification. */
const POLL_BACKOFF_MS = 8_000

export const ORDER: Record<string, Invariant> = {
  *'a free lock is granted'(history, tally) {
    for (const request of history.requests) {
      const [endMs, limitMs] = [getWaitEndMs(request), getStepMs(history)]
      if (endMs - request.calledAtMs < limitMs) continue
      const faults = getFaultPeriods(history, request)
      const pauses = getGracePeriods(history)
      const isChecked = tally.checks({
        'slow network or overload': !isWellSized(history),
        'several names': request.names.length > 1,
        'faults throughout the wait': getGaps(faults, request.calledAtMs, endMs).every((gap) => gap.untilMs - gap.fromMs < limitMs),
      })
      if (!isChecked) continue
      tally.allow({ 'fault during the wait': getOverlapMs(faults, request.calledAtMs, endMs) })
      tally.allow({ 'grace period': getOverlapMs(pauses, request.calledAtMs, endMs) })
      for (const { fromMs, untilMs } of getGaps([...getBusyPeriods(history, request), ...faults, ...pauses], request.calledAtMs, endMs)) {
        if (untilMs - fromMs <= limitMs) continue
        const allowedMs = tally.allow({
          'vote lost at the handoff': getLostVoteDelayMs(history, request, fromMs),
          'failed subscription': getPollDelayMs(history, request, fromMs),
          ...getCrashDelaysMs(history, request, fromMs, untilMs),
        })
        if (untilMs - fromMs > limitMs + allowedMs) yield [untilMs, `${request.label} waits ${formatMs(untilMs - fromMs)} for a free lock`]
      }
    }
  },

  *'a single attempt gets a free lock'(history, tally) {
    for (const request of history.requests) {
      const { options, holds, error, calledAtMs, settledAtMs, label, names, share } = request
      const wasRefused = holds.length === 0 && (error === undefined || error.code === 'LOCK_TIMEOUT')
      if (options.waitMs > 0 || settledAtMs === NEVER || names[0] === 'job') continue
      const fromMs = calledAtMs - getStepMs(history)
      const others = history.requests.filter(
        (other) => other !== request && sharesName(other, request) && other.calledAtMs < settledAtMs && getEndMs(history, other) > fromMs,
      )
      const total = [share, ...others.map((other) => other.share)].reduce<number>((sum, one) => sum + (one === 'exclusive' ? 2 : one), 0)
      // After the last reader has ended, new readers also wait for its guarded transaction.
      const isGuarded = history.transactions.some(
        ({ hold, calledAtMs: guardedFromMs, endMs }) => sharesName(hold.request, request) && guardedFromMs < settledAtMs && endMs > fromMs,
      )
      if ((others.length > 0 && total > 1) || isGuarded) continue
      const delays = Object.entries(getCrashDelaysMs(history, request, fromMs, settledAtMs)).map(([name, delayMs]) => ({
        [name]: delayMs > 0,
      }))
      if (tally.checks(getDisorder(history, fromMs, settledAtMs), ...delays) && wasRefused)
        yield [settledAtMs, `${label} is refused a free lock`]
    }
  },

  *'a slow process gets its turn'(history, tally) {
    const { requests, scenario } = history
    const request = requests.findLast(({ caller }) => caller.process.pid === 1)
    if (scenario.workload !== 'slowProcess' || request === undefined) return
    const getsTurn = isOrderly(history, 0, NEVER)
    tally.checks()
    tally.allow({ 'too slow for its turn': Number(!getsTurn) })
    const tookMs = Math.min(getsTurn ? NEVER : request.queuedAtMs, getWaitEndMs(request)) - request.calledAtMs
    // It also waits for the holders that are ahead of it.
    if (tookMs > ROUND_TRIPS_TO_ACQUIRE * scenario.slowRoundTripMs + 3_000)
      yield [NEVER, `${request.label} takes ${formatMs(tookMs)} to ${getsTurn ? 'get the lock' : 'join the queue'}`]
  },

  *'order of arrival'(history, tally) {
    const { scenario, clockChanges, requests } = history
    const exceptions = {
      'wrong clock on a quorum': dependsOnWrongClock(history),
      // A crashed holder's lease then ends at different times on the servers. The first waiter gives up its place to resolve the split vote.
      "change of a server's clock": scenario.store === 'quorum' && clockChanges.length > 0,
    }
    const granted = requests.filter(
      ({ names, method, holds }) => holds.length > 0 && names[0] !== 'job' && !['steal', 'restore'].includes(method),
    )
    const queued = granted.filter(({ names, options }) => !options.idempotent && names.length === 1)
    for (const first of granted) {
      const [queuedByMs, startMs] = [getQueuedByMs(history, first), getWaitEndMs(first)]
      const kind = { 'several names': first.names.length > 1, 'idempotent request': first.options.idempotent }
      const revocations = getRevocations(history, first.holds[0] as Hold, startMs)
      if (!tally.checks(exceptions, kind, getDisorder(history, first.calledAtMs, startMs), revocations)) continue
      // A local handoff passes the waiters of other locksmiths, but not those of its own.
      const hasHandoff = scenario.handOverLimit !== 0
      tally.allow({ 'local handoff': Number(hasHandoff) })
      const overtakes = (other: LockRequest) =>
        (!hasHandoff || other.caller === first.caller) &&
        other.calledAtMs > queuedByMs + TOLERANCE_MS &&
        getWaitEndMs(other) < startMs &&
        (other.options.priority ?? 0) <= (first.options.priority ?? 0) &&
        [first.share, other.share].includes('exclusive')
      const overtaking = queued.filter((request) => overtakes(request) && sharesName(first, request))
      const ownPlaceByMs = getOwnPlaceByMs(history, first)
      const other = overtaking.find(({ method, calledAtMs }) => method !== 'webLock' || calledAtMs > ownPlaceByMs)
      tally.allow({ 'shared place in the queue': Number(other === undefined && overtaking.length > 0) })
      if (other !== undefined) yield [startMs, `${other.label} overtakes ${first.label}`]
    }
  },

  /** A process can have one grant, and one place in the queue ahead of the waiter. */
  *'limits of local handoff'(history, tally) {
    const { scenario, requests, holds, participants } = history
    const limit = scenario.handOverLimit ?? HAND_OVER_LIMIT
    for (const request of scenario.workload === 'busyLock' ? requests.filter(({ caller }) => caller.process.pid === 1) : []) {
      const noticeMs = (['mysql', 'mongodb'].includes(scenario.store) ? WATCH_INTERVAL_MS : 0) + 3 * getRoundTripMs(participants)
      const [fromMs, endMs] = [request.queuedAtMs + noticeMs, getWaitEndMs(request)]
      if (!tally.checks({ 'not known to be queued': fromMs === NEVER })) continue
      for (const participant of participants) {
        const startsMs = holds.flatMap(({ request, startMs }) =>
          request.caller === participant && startMs > fromMs && startMs < endMs ? startMs : [],
        )
        let grantCount = 0
        for (let first = 0, i = 0; i < startsMs.length; i++) {
          if (i > 0 && i - first <= limit && Number(startsMs[i]) - Number(startsMs[first]) < HAND_OVER_MS + TOLERANCE_MS) continue
          first = i
          grantCount += 1
        }
        if (grantCount > 2) yield [endMs, `${startsMs.length} holders of ${participant.process.name} overtake ${request.label}`]
      }
    }
  },
}

/**
 * With local handoff, a call shares its place in the store's queue with the earlier calls of its locksmith. When the last of them is granted,
 * it joins the end of the queue. Returns by when it has joined, or -Infinity if it has had a place from the start.
 */
function getOwnPlaceByMs(history: History, waiter: LockRequest): number {
  const { caller, calledAtMs, method, share } = waiter
  // A reader is placed by the time of its call.
  const keepsPlace = history.scenario.handOverLimit === 0 || method === 'webLock' || share === 0
  if (keepsPlace) return -NEVER

  const isAhead = (other: LockRequest) => other.calledAtMs <= calledAtMs && getWaitEndMs(other) < getWaitEndMs(waiter)
  const endsMs = history.requests
    .filter((other) => other.caller === caller && sharesName(other, waiter) && isAhead(other))
    .map(getWaitEndMs)
    .filter((endMs) => endMs > calledAtMs)
  return Math.max(...endsMs) + TOLERANCE_MS
}

/** Until when a hold can keep its lock, if its process does not crash. */
function getHoldEndMs(hold: Hold): number {
  const { request, startMs, releasedAtMs, isTransferred, longestLeaseMs } = hold
  // close() does not release the lock of an owner.
  const endMs = Math.min(releasedAtMs, request.caller.process.killedAtMs) + (isTransferred || request.options.owner ? longestLeaseMs : 0)
  return Math.max(Math.min(endMs, getOwnerReleaseMs(hold)), startMs + (request.options.minHoldMs ?? 0))
}

/** When the store had confirmed that the owner has released all names of the hold. Without `idempotent`, it can have several holds. */
function getOwnerReleaseMs({ request: { run, names }, startMs, token }: Hold): number {
  if (run === undefined) return NEVER
  const releases = run.releases.filter(
    ({ result, calledAtMs, hold }) => Object(result).released && calledAtMs >= startMs && hold.token === token,
  )
  return Math.max(...names.map((name) => releases.find((release) => release.names.includes(name))?.settledAtMs ?? NEVER))
}

/** Whether a request that got no lock may have renewed some of the names, or committed them to their owner. */
function mayHaveRenewed({ method, options, names, holds, error, settledAtMs }: LockRequest): boolean {
  if (holds.length > 0) return false
  if (!options.idempotent) return method === 'restore'
  return names.length > 1 || settledAtMs === NEVER || error?.code === 'LOCK_UNAVAILABLE' || error?.code === 'LOCK_CLOSED'
}

/** Until when a request, its holds or their transactions can be in the way of another request. */
function getEndMs({ transactions }: History, request: LockRequest): number {
  const settledAtMs =
    Math.min(request.settledAtMs, request.caller.process.killedAtMs) + (mayHaveRenewed(request) ? request.options.ttlMs : 0)
  const guardedUntilMs = transactions.flatMap(({ hold, endMs }) => (hold.request === request ? endMs : []))
  return Math.max(settledAtMs, ...request.holds.map(getHoldEndMs), ...guardedUntilMs)
}

/** When holders, transactions and requests for several names may have had the lock. */
function getBusyPeriods(history: History, waiter: LockRequest): Period[] {
  const periods: Period[] = []
  for (const hold of history.holds)
    if (sharesName(hold.request, waiter)) periods.push({ fromMs: hold.startMs, untilMs: getHoldEndMs(hold) })
  for (const { hold, calledAtMs, endMs } of history.transactions)
    if (sharesName(hold.request, waiter)) periods.push({ fromMs: calledAtMs, untilMs: endMs })
  for (const request of history.requests) {
    const untilMs = request.holds[0]?.startMs ?? getEndMs(history, request)
    if ((request.names.length > 1 || (request.run && mayHaveRenewed(request))) && sharesName(request, waiter))
      periods.push({ fromMs: request.calledAtMs, untilMs })
  }
  return periods
}

/** The faults of the store and of the processes that use the lock, each with the time to recover from it. */
function getFaultPeriods({ outages, serverFaults, deletionsMs, clockChanges, requests, scenario }: History, waiter: LockRequest): Period[] {
  const users = new Set(requests.filter((request) => sharesName(request, waiter)).map(({ caller }) => caller.process))
  // A clock that jumps forward ends leases without a notification, as a deletion does.
  const lossesMs = [...deletionsMs, ...clockChanges.filter(({ byMs }) => byMs > 0).map(({ atMs }) => atMs)]
  const faults = [...outages, ...serverFaults, ...lossesMs.map((atMs) => ({ fromMs: atMs, untilMs: atMs }))]
  for (const { disturbances } of users) faults.push(...disturbances)
  const recoveryMs = RECOVERY_MS + (scenario.store === 'postgres' && scenario.messageFaults.lostNotification > 0 ? POLL_BACKOFF_MS : 0)
  return faults.map(({ fromMs, untilMs }) => ({ fromMs, untilMs: untilMs + recoveryMs }))
}

/**
 * On Redis, a first subscription that has failed is retried at doubling intervals. After a long fault, a waiter therefore polls for up to as
 * long again, which also delays those behind it. After several failures, of which it warns, the interval may be the longest.
 */
function getPollDelayMs({ scenario, outages, requests }: History, waiter: LockRequest, freeSinceMs: number): number {
  if (scenario.store !== 'redis') return 0
  const waiters = requests.filter(
    (other) => sharesName(other, waiter) && other.calledAtMs <= waiter.calledAtMs && getWaitEndMs(other) > freeSinceMs,
  )
  const faults = [...outages, ...waiters.flatMap(({ caller }) => caller.process.disturbances)]
  const isResubscribing = ({ fromMs, untilMs }: Period) => fromMs < freeSinceMs && freeSinceMs < untilMs + (untilMs - fromMs)
  const hasWarned = waiters.some(({ caller }) =>
    caller.warnings.some(({ code, atMs }) => code.includes('NO_WAKE_UP') && atMs < freeSinceMs),
  )
  const isRecent = ({ untilMs }: Period) => freeSinceMs < untilMs + MAX_RESUBSCRIBE_MS
  return faults.some(hasWarned ? isRecent : isResubscribing) ? POLL_MS : 0
}

/** If a server fails just after a bare majority has passed the lock on, only the timeout of its renewal shows that the grant is lost. */
function getLostVoteDelayMs({ minorityFaults, failuresMs, participants }: History, waiter: LockRequest, freeSinceMs: number): number {
  const failsAtHandoff = [...failuresMs, ...minorityFaults.map(({ fromMs }) => fromMs)].some(
    (atMs) => Math.abs(atMs - freeSinceMs) < 2 * getRoundTripMs(participants),
  )
  return waiter.calledAtMs < freeSinceMs && failsAtHandoff ? REDIS_TIMEOUT_MS : 0
}

/** How long the remains of other requests can block the lock in this period. A lease can start over when the server's clock is set back. */
function getCrashDelaysMs(history: History, waiter: LockRequest, fromMs: number, untilMs: number): Record<string, number> {
  const maxLeaseMs = 2 * Math.max(...history.scenario.leasesMs)
  const changes = history.clockChanges.filter(({ atMs, byMs }) => atMs < untilMs && byMs < 0)
  const requests = history.requests.filter((request) => request.calledAtMs < untilMs && sharesName(request, waiter))
  const delaysMs: Record<string, number> = {
    "change of a server's clock": changes.reduce((sumMs, { byMs }) => sumMs + Math.min(-byMs, maxLeaseMs + CLAIM_WINDOW_MS), 0),
  }
  for (const request of requests)
    for (const [name, delayMs] of Object.entries(getOwnDelayMs(history, request, fromMs, untilMs)))
      delaysMs[name] = (delaysMs[name] ?? 0) + delayMs
  return delaysMs
}

/** On a quorum, a grant that is force-released before its holder starts can leave a queue entry behind. */
function mayBeRevokedBeforeStart({ scenario, calls }: History, request: LockRequest, untilMs: number): boolean {
  const endMs = Math.min(getWaitEndMs(request), untilMs)
  const revokes = (call: Call) => call.method.startsWith('forceRelease') && sharesName(call, request)
  return (
    scenario.store === 'quorum' && calls.some((call) => revokes(call) && call.calledAtMs > request.calledAtMs && call.calledAtMs < endMs)
  )
}

/** A request leaves a queue entry or a lease behind if its process is killed, or its release or cancellation is lost. */
function getOwnDelayMs(history: History, request: LockRequest, fromMs: number, untilMs: number): Record<string, number> {
  const { caller, calledAtMs, holds, options, names } = request
  const { killedAtMs, isCrashVisible } = caller.process
  const [endMs, stepMs] = [getEndMs(history, request), getStepMs(history)]
  const leaseMs = Math.max(options.ttlMs, ...holds.map((hold) => hold.longestLeaseMs))
  if (endMs + WAITER_LIFE_MS + leaseMs < fromMs) return {}
  // A renewal before the start adds the duration of the previous one to the lease.
  const remainsMs = 2 * leaseMs + CLAIM_WINDOW_MS + (options.idempotent ? TURN_LEASE_MS : 0) + stepMs
  // A snapshot can bring a lock back, unless only a minority of a quorum restarts.
  const mayReturn = history.partialLossesMs.some((atMs) => atMs > calledAtMs && atMs < untilMs)
  if (mayReturn && !history.scenario.redis.impairsMinority) return { snapshot: remainsMs }
  if (!isUndisturbed(history, [caller], calledAtMs, endMs + stepMs) && !cleansUp(history, request, untilMs))
    return { 'lost release': remainsMs }
  if (killedAtMs > Math.min(untilMs, endMs + stepMs))
    return mayBeRevokedBeforeStart(history, request, untilMs) ? { 'forced release before the start': CLAIM_WINDOW_MS } : {}
  if (options.idempotent) return { 'killed attempt of an owner': leaseMs + TURN_LEASE_MS + stepMs }
  const covers = ({ request: other, startMs, endMs, downgradedAtMs }: Hold) =>
    other.caller !== caller &&
    other.share === 'exclusive' &&
    sharesName(other, request) &&
    startMs < killedAtMs &&
    Math.min(endMs, downgradedAtMs, other.caller.process.killedAtMs) > killedAtMs + RECENT_REQUEST_MS + getRoundTripMs([caller])
  const holder = names.length === 1 ? history.holds.find(covers) : undefined
  if (holder === undefined || mayBeRevoked(history, holder, untilMs)) return { 'killed holder': leaseMs + stepMs }
  const hasSilentConnection = getOverlapMs(history.minorityFaults, 0, killedAtMs) > 0
  const isSkipped = isCrashVisible && !hasSilentConnection && !['mysql', 'mongodb'].includes(history.scenario.store)
  return isSkipped ? {} : { 'killed waiter': Math.min(CLAIM_WINDOW_MS, options.ttlMs) + stepMs }
}

/** Whether the process of a disturbed request repeats its release or cancellation until the faults before `untilMs` are over. */
function cleansUp({ outages, serverFaults }: History, request: LockRequest, untilMs: number): boolean {
  const { caller, options, holds, settledAtMs, method } = request
  const { killedAtMs, disturbances } = caller.process
  // These locks are meant to remain, and a late request makes them last longer.
  const remains = options.owner !== undefined || options.minHoldMs !== undefined || method === 'restore'
  if (remains || holds.some(({ isTransferred }) => isTransferred) || Math.min(killedAtMs, caller.closedAtMs) < untilMs) return false
  // The retries end with the lease, as far as the process knows it.
  const leaseEndsMs = holds.map(({ lostAtMs, releasedAtMs, guaranteedUntilMs }) =>
    lostAtMs <= releasedAtMs ? lostAtMs : guaranteedUntilMs,
  )
  const retriesEndMs = Math.min(settledAtMs + options.ttlMs, ...leaseEndsMs)
  return getOverlapMs([...outages, ...serverFaults, ...disturbances], retriesEndMs - RECOVERY_MS, untilMs) === 0
}
