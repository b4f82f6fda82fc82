/** What a seed decides in advance. Each seed enables only some faults and features, because frequent faults hide rare ones. */

import type { RateLimiterOptions } from '../../src/rate-limit/index.js'
import { DEFAULT_GRACE_MS } from '../../src/store/loss-monitor.js'
import { majoritySize } from '../../src/util/majority.js'
import { QUARANTINE_MS } from './redis/deployment.js'
import type { Dice } from './world/dice.js'

const DATABASES = ['mysql', 'mongodb', 'postgres'] as const
export const STORES = [...DATABASES, 'redis', 'quorum'] as const

/**
 * How many of 100 seeds run each workload of `workload/programs.ts`. `overload` and the last eight take about ten times as long as the others.
 * A new workload takes its share from its neighbor, so that all other seeds keep their scenarios.
 */
export const WORKLOADS = {
  mixed: 31,
  losses: 8,
  overload: 2,
  transactions: 4,
  longWindow: 3,
  minorityDown: 3,
  maintenance: 1.5,
  longExtension: 0.5,
  workflows: 8,
  crashes: 2,
  revokedHandoffs: 2,
  lateRequests: 10,
  abandonedRequests: 3,
  occasional: 2,
  smallLimit: 6,
  refunds: 2,
  largeLimit: 1,
  fleet: 0.5,
  distantLimit: 0.5,
  busyLock: 3,
  slowProcess: 3,
  manyNames: 1,
  longWait: 1,
  year: 2,
}

const PROCESS_FAULTS = ['pause', 'preempt', 'suspend', 'freeze', 'kill', 'close', 'partition', 'setProcessClock'] as const
const SERVER_FAULTS = ['outage', 'setServerClockBack'] as const
const REDIS_FAULTS = ['hang', 'slowServer', 'partitionServer', 'flushScripts'] as const
/** These suspend many promises, so few seeds have them. */
const DESTRUCTIVE_FAULTS = ['setServerClockForward', 'deleteData'] as const
/** Further ways to lose writes, for each store that has a grace period. An `outage` does too, unless the server is durable. */
const LOSSES = {
  redis: ['failover', 'replaceServer', 'evictKey'],
  postgres: ['failover', 'restoreDump'],
  mysql: ['failover', 'restoreDump'],
} as const
type MonitoredStore = keyof typeof LOSSES
const OPERATIONS = [
  'mutex',
  'severalNames',
  'readWrite',
  'semaphore',
  'once',
  'lead',
  'webLock',
  'transfer',
  'owner',
  'rateLimit',
  'transaction',
  'query',
] as const
const UNSUPPORTED: Partial<Record<StoreName, readonly Operation[]>> = {
  redis: ['transaction'],
  quorum: ['transaction', 'semaphore', 'once', 'steal'],
}
const FEATURES = [
  'try',
  'waitMs',
  'signal',
  'priority',
  'fixedLease',
  'maxHoldMs',
  'minHoldMs',
  'reentrant',
  'throwIfLost',
  'metadata',
  'extend',
  'throw',
  'burst',
  'longWork',
  'pause',
  'actualWeight',
  'status',
] as const
const LEASES_MS = [150, 400, 1_000, 3_000, 3_000, 8_000, 30_000]
const MINUTE_MS = 60_000
export const DAY_MS = 1_440 * MINUTE_MS
/** The guarantees assume that clocks drift apart by less than the safety margin during a lease. For a long lease, that is one second. */
const MAX_DRIFT_PER_LEASE_MS = 900
/** The longest `extend()` of `longWait`, in leases. */
export const MAX_EXTENSION = 1.5
const NO_FAULTS = { eventFaults: [], messageFaults: { delay: 0, loss: 0, reset: 0, lostNotification: 0 } }
const SINGLE_REDIS = { serverCount: 1, isNewQuorum: false, impairsMinority: false }
const QUORUM_WORKLOADS: readonly Workload[] = ['minorityDown', 'maintenance', 'longExtension']
/** The schedules of `workload/restarts.ts`. */
export const MAINTENANCE = { startMs: 2_000, roundMs: 27_000, downAfterMs: 10_000 }
export const EXTENSION = { acquiredAtMs: 2_000, emptiedAtMs: 6_000 }
/** The schedule of `longWindow`. Its second round begins before the end of the first window, and outlasts the pools of the first round. */
export const LONG_WINDOW = { firstRoundMs: 50_000, leadMs: 10_000, secondRoundMs: 120_000 }
/** The store needs this many leases to grant and release each request of a burst of `overload`. */
export const OVERLOAD_FACTOR = 10
/**
 * In one lease, a store of `overload` serves this many times what all processes can have in flight. On a database, a renewal or release
 * that competes for its row needs several rounds, and each waits for what is in flight.
 */
const ROUNDS_PER_LEASE = 20
/** Behind a `RecordBackend`, a reserved round takes three requests, and a second one may be needed to read the clock. Three readers take turns. */
const ROUNDS_FOR_THREE_READERS = 32
/** How many names a process can have in flight. */
const MAX_IN_FLIGHT = { database: 256, redis: 4_096 }
/** What `overload` reduces that to. With the real bounds, a burst would need over a million requests. */
const SCALED_IN_FLIGHT = 4

export interface Overload {
  /** The time that a server needs to write one record, or to run one operation of a script. */
  readonly operationMs: number
  /** The package's bounds on what is in flight are divided by this. */
  readonly boundDivisor: number
  /** The size of each process's burst. Its requests take turns in having these kinds. */
  readonly requestCount: number
  readonly kinds: readonly ('job' | 'common name' | 'own name')[]
  /** Each process requests the names in an order of its own. */
  readonly isShuffled: boolean
}

/** A server of a quorum stops, hangs, or restarts with all data or none. */
export interface PlannedFailure {
  readonly index: number
  readonly atMs: number
  readonly kind: 'stop' | 'hang' | 'all data' | 'no data'
  readonly durationMs?: number
}

export type StoreName = (typeof STORES)[number]
export type Workload = keyof typeof WORKLOADS
export type ProcessFault = (typeof PROCESS_FAULTS)[number] | 'forceRelease'
export type StoreFault = (typeof SERVER_FAULTS | typeof REDIS_FAULTS | typeof DESTRUCTIVE_FAULTS | (typeof LOSSES)[MonitoredStore])[number]
export type Operation = (typeof OPERATIONS)[number] | 'forceRelease' | 'steal'
export type Feature = (typeof FEATURES)[number] | 'block' | 'reset' | 'killAtStart' | 'newcomers'
export type Scenario = ReturnType<typeof createMixedScenario>

export function createScenario(dice: Dice): Scenario {
  const [store, workload] = [dice.pick(STORES), dice.pickWeighted(WORKLOADS)]
  const mixed = createMixedScenario(dice, selectRequiredStore(dice, workload) ?? store, workload)
  const scenario = { ...mixed, ...getOverrides(dice, mixed) }
  const faultsEndMs = dice.pick([scenario.durationMs - 3_000, scenario.durationMs - 3_000, scenario.durationMs / 4])
  return { ...scenario, faultsEndMs, ...(isMonitored(scenario.store) && createGrace(dice, scenario, scenario.store)) }
}

/** Whether the store notices a loss of data, and then has a grace period. */
export function isMonitored(store: StoreName): store is MonitoredStore {
  return store in LOSSES
}

function selectRequiredStore(dice: Dice, workload: Workload): StoreName | undefined {
  if (workload === 'transactions') return dice.pick(DATABASES)
  if (workload === 'losses') return dice.pick(['redis', 'redis', 'postgres', 'mysql'] as const)
  return QUORUM_WORKLOADS.includes(workload) ? 'quorum' : undefined
}

/** Selects how the server can lose writes, and the grace period. */
function createGrace(dice: Dice, { workload, leasesMs, eventFaults: otherFaults }: Scenario, store: MonitoredStore): Partial<Scenario> {
  const hasFaults = otherFaults.length > 0
  const takesLosses = hasFaults && ['mixed', 'workflows', 'smallLimit'].includes(workload)
  const eventFaults = [...otherFaults, ...dice.subset(LOSSES[store], takesLosses ? 0.04 : 0)]
  const setup = {
    hasAof: dice.chance(0.4),
    evicts: eventFaults.includes('evictKey') || dice.chance(0.1),
    syncsLog: dice.chance(workload === 'losses' ? 0.4 : 0.8),
    isUnlogged: store === 'postgres' && dice.chance(workload === 'losses' ? 0.25 : 0.1),
    hasSynchronousStandby: store === 'postgres' && dice.chance(0.4),
    hasProxy: store === 'mysql' && dice.chance(0.3),
  }
  // A process checks its server ten times in each grace period, and its waiters poll throughout a pause.
  if (workload === 'year') return { setup, graceMs: eventFaults.includes('outage') ? 0 : 100 * DAY_MS }
  if (!hasFaults) return { setup }

  const leaseMs = Math.max(...leasesMs)
  const graceMs = dice.pick([DEFAULT_GRACE_MS, DEFAULT_GRACE_MS, leaseMs, leaseMs, 3 * leaseMs, Math.max(1_000, leaseMs / 4)])
  // Without a grace period, the other defenses against a lost lock are tested.
  const isOff = workload !== 'losses' && dice.chance(eventFaults.includes('deleteData') ? 0.4 : 0.05)
  return { eventFaults, setup, graceMs: isOff ? 0 : graceMs }
}

/** Most seeds have one kind of loss and no other fault, which could excuse an overlap. */
function createLosses(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const store = mixed.store as MonitoredStore
  const kinds: StoreFault[] = ['outage', 'outage', ...LOSSES[store], ...(store === 'redis' ? ['deleteData' as const] : [])]
  const losses = [dice.pick(kinds), ...dice.subset(kinds, 0.1)]
  const processFaults = dice.subset(['pause', 'kill', 'close', 'partition'] as const, 0.15)
  const { eventFaults, messageFaults } = dice.chance(0.25) ? mixed : { ...NO_FAULTS, eventFaults: processFaults }
  const operation = dice.pick(['mutex', 'mutex', 'readWrite', 'semaphore', 'severalNames', 'rateLimit', 'rateLimit'] as const)
  return {
    eventFaults: [...losses, ...losses, ...eventFaults],
    messageFaults,
    meanFaultIntervalMs: dice.pick([4_000, 10_000]),
    durationMs: 40_000,
    names: ['a', 'b'].slice(0, dice.intInRange([1, 2])),
    taskCount: 1,
    maxIdleMs: dice.pick([500, 2_000]),
    maxLatencyMs: dice.pick([0.3, 2, 10]),
    leasesMs: [dice.pick([1_000, 3_000, 8_000, 8_000, 30_000])],
    operations: [operation, ...dice.subset(mixed.operations, 0.2)],
    features: [...mixed.features, 'longWork', ...dice.subset(['newcomers'] as const, 0.5)],
  }
}

function createMixedScenario(dice: Dice, store: StoreName, workload: Workload) {
  const faultShare = dice.pick([0, 0.1, 0.1, 0.2, 0.2, 0.4, 0.8])
  const rate = (share: number, max: number) => (dice.chance(share) ? Number(dice.logUniform(max / 30, max).toPrecision(2)) : 0)
  const leasesMs = [dice.pick(LEASES_MS), ...dice.subset(LEASES_MS, 0.15)]
  const isRedis = store === 'redis' || store === 'quorum'
  const eventFaults: (ProcessFault | StoreFault)[] = [
    ...dice.subset([...PROCESS_FAULTS, ...SERVER_FAULTS], faultShare),
    ...dice.subset(isRedis ? [...REDIS_FAULTS, 'outage' as const] : [], faultShare),
    ...dice.subset(['kill', 'setServerClockBack'] as const, 0.15),
    ...dice.subset(['forceRelease'] as const, 0.08),
    ...dice.subset(DESTRUCTIVE_FAULTS, 0.03),
  ]
  const isSupported = (operation: Operation) => !UNSUPPORTED[store]?.includes(operation)
  const operations: Operation[] = [
    dice.pick(OPERATIONS.filter((operation) => operation !== 'query' && isSupported(operation))),
    ...dice.subset(OPERATIONS, dice.pick([0.1, 0.3, 0.7])),
    ...dice.subset(['forceRelease', 'steal'] as const, 0.15),
  ]
  const features: Feature[] = [...dice.subset(FEATURES, dice.pick([0.1, 0.4, 0.8])), ...dice.subset(['block'] as const, faultShare)]
  const isNewQuorum = store === 'quorum' && dice.chance(0.15)
  return {
    store,
    workload,
    /** No operation begins after this time. With a quorum, some runs outlast a quarantine. */
    durationMs: store === 'quorum' ? dice.pick([10_000, 15_000, 20_000, 50_000]) : dice.intInRange([15_000, 40_000]),
    faultsEndMs: 0,
    processCount: dice.intInRange([2, 4]),
    /** How many operations a process runs concurrently. */
    taskCount: dice.intInRange([1, 3]),
    names: ['a', 'b', 'c'].slice(0, dice.intInRange([1, 3])),
    leasesMs,
    maxIdleMs: dice.pick([2_000, 6_000, 10_000, 15_000]),
    defaultWaitMs: Number.POSITIVE_INFINITY,
    minLatencyMs: 0.1,
    /** The guarantees require a round trip to take far less than a lease. */
    maxLatencyMs: Math.min(dice.pick([0.3, 2, 2, 10, 60, 400]), Math.min(...leasesMs) / 20),
    /** The longest round trip of the first process, if it differs from the others. */
    slowRoundTripMs: 0,
    maxDrift: dice.pick([0, 0.0001, 0.004]),
    /** How far the clock of a process is from the true time. A quorum orders its waiters by these clocks. */
    maxSkewMs: store === 'quorum' ? dice.pick([1, 1, 100_000]) : 100_000,
    handOverLimit: dice.pick([0, 2, undefined, undefined]),
    rateLimit: createSmallLimit(dice, store, leasesMs),
    /** Without pools for a limiter's permits, a database stands for a custom `LockStore` with `replacePermits()`. */
    hasPools: true,
    /** The connections of a store that has a pool, and the time that a database takes for each record of a write. */
    poolSize: dice.pick([3, 10, 100]),
    recordMs: 0.05,
    /** Without it, the store's throughput has no limit. */
    overload: undefined as Overload | undefined,
    /** A custom backend reserves one record per request. */
    reservesBatches: store === 'mysql' || dice.chance(0.7),
    operations: operations.filter(isSupported),
    features,
    eventFaults,
    meanFaultIntervalMs: dice.pick([1_500, 4_000, 10_000]),
    /** The probability of another fault while a message is delayed. Independent faults would rarely coincide. */
    faultCorrelation: dice.pick([0, 0.05, 0.3]),
    /** The probability for each message. */
    messageFaults: {
      delay: rate(4 * faultShare, 0.15),
      loss: rate(faultShare, 0.03),
      reset: rate(faultShare, 0.1),
      lostNotification: rate(faultShare, 1),
    },
    /** How often a holder on `mysql` or `mongodb` checks its lock, if not at the default interval. */
    checkEveryMs: undefined as number | undefined,
    /** For `year`: the days with work, the lease of the leader and of a lock that is kept, and when all use of long leases ends. */
    calendar: { workdays: [] as number[], longLeaseMs: 0, longLeasesEndMs: 0 },
    graceMs: DEFAULT_GRACE_MS,
    /** What decides whether a single server can lose writes, besides `redis.isDurable`. */
    setup: {
      /** On Redis. */
      hasAof: false,
      evicts: false,
      /** On a database, a commit is on disk before its reply. */
      syncsLog: true,
      /** On PostgreSQL. */
      isUnlogged: false,
      hasSynchronousStandby: false,
      /** On MySQL, a proxy hides a failover from the connections. */
      hasProxy: false,
    },
    redis: {
      serverCount: store === 'quorum' ? dice.pick([3, 3, 3, 4, 5]) : 1,
      isDurable: dice.chance(0.5),
      hasResp3: dice.chance(0.7),
      isNewQuorum,
      /** Faults of servers and messages affect only a minority of a quorum, so all promises stay in force. */
      impairsMinority: store === 'quorum' && !isNewQuorum && dice.chance(0.5),
      /** When each server of a quorum restarts without its data. */
      rollingRestartsMs: [] as number[],
      failures: [] as PlannedFailure[],
    },
  }
}

/** A quorum has no semaphores, so it supports only a limit of one call. */
function createSmallLimit(dice: Dice, store: StoreName, leasesMs: readonly number[]): RateLimiterOptions {
  const windowMs = dice.pick([1, 3]) * Math.max(500, Math.min(3_000, ...leasesMs))
  const concurrency = store === 'quorum' ? undefined : dice.pick([undefined, undefined, 1, 2])
  if (store === 'quorum' || dice.chance(0.2)) return { windowMs: dice.pick([20, 50, 250, windowMs]), maxCalls: 1, concurrency }
  const limits = dice.pick([{ maxCalls: 3 }, { maxWeight: 5 }, { maxWeight: 12 }, { maxCalls: 3, maxWeight: 7 }])
  return { windowMs: dice.chance(0.15) ? dice.pick([100, 250]) : windowMs, ...limits, concurrency }
}

/** A permit that a fault leaves behind hides one that is missing, so most seeds have only one kind of fault. */
function createRefunds(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const limits = dice.pick([{ maxWeight: 25 }, { maxWeight: 100 }, { maxCalls: 30, maxWeight: 60 }])
  const rateLimit = { windowMs: dice.pick([2_000, 10_000, MINUTE_MS, DAY_MS]), ...limits }
  // A request for a pool is repeated if its reply is late or lost.
  const messageFaults = { delay: dice.pick([0.01, 0.05]), loss: 0, reset: dice.pick([0, 0.03]), lostNotification: 0 }
  const { features = [], ...faults } = dice.pick<Partial<Scenario>>([
    { messageFaults },
    { features: ['reset'] },
    { features: ['killAtStart'] },
    { messageFaults, eventFaults: mixed.eventFaults, features: [...mixed.features, 'reset', 'killAtStart'] },
  ])
  const load = { durationMs: 20_000, processCount: 2, taskCount: 1, maxLatencyMs: dice.pick([0.3, 2, 10]), defaultWaitMs: 3_000 }
  return { ...load, ...faults, rateLimit, features: [...features, 'actualWeight'] }
}

/** A fault excuses a late expiry for a whole window, so half of the seeds have none. */
function createLongWindow(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const { store, eventFaults, messageFaults } = mixed
  const windowMs = dice.pick([45, 60, 60, 90]) * MINUTE_MS
  const maxCalls = dice.intInRange([6, 14])
  const limits = dice.pick([{ maxCalls }, { maxWeight: 2 * maxCalls }, { maxCalls, maxWeight: 2 * maxCalls }])
  return {
    // A delayed request moves permits to a pool that already has later ones.
    ...(dice.chance(0.5) && { eventFaults, messageFaults: { ...messageFaults, delay: dice.pick([0.01, 0.05]) } }),
    durationMs: windowMs - LONG_WINDOW.leadMs + LONG_WINDOW.secondRoundMs,
    meanFaultIntervalMs: windowMs,
    processCount: dice.intInRange([1, 3]),
    maxLatencyMs: dice.pick([0.3, 2, 10]),
    defaultWaitMs: LONG_WINDOW.leadMs,
    rateLimit: { windowMs, ...limits },
    hasPools: store === 'redis' || store === 'quorum' || dice.chance(0.8),
    features: ['try', ...dice.subset(['actualWeight'] as const, 0.3)],
  }
}

/** A paused or force-released holder does not know yet that it has lost its lock, so only the database can stop its transaction. */
function createTransactions(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const eventFaults = [...mixed.eventFaults, ...dice.subset(['pause', 'preempt', 'kill', 'forceRelease'] as const, 0.4)]
  return {
    ...(dice.chance(0.4) ? NO_FAULTS : { eventFaults }),
    durationMs: 40_000,
    names: ['a', 'b'].slice(0, dice.intInRange([1, 2])),
    taskCount: dice.intInRange([1, 2]),
    maxLatencyMs: dice.pick([0.3, 2, 5]),
    leasesMs: [dice.pick([400, 1_000, 3_000, 8_000])],
    // A lock that is kept for seconds would leave time for few transactions.
    features: mixed.features.filter((feature) => feature !== 'minHoldMs'),
  }
}

/** Returns runs of consecutive days, with gaps of up to a quarter of the run. They include the days on which a month or a year has passed. */
function createWorkdays(dice: Dice, dayCount: number): number[] {
  const days = [30, 60, 365]
  for (let day = 0; day < dayCount; day += Math.round(dice.logUniform(1, 90) * (dayCount / 365)))
    for (const endDay = Math.min(dayCount, day + dice.intInRange([1, 4])); day < endDay; day++) days.push(day)
  return days
}

function createYear(dice: Dice, mixed: Scenario, counted: readonly Operation[]): Partial<Scenario> {
  const { store } = mixed
  // After three years, the Lua no longer recognizes a lock by its token.
  const dayCount = dice.pick([400, 400, 1_200])
  const durationMs = dayCount * DAY_MS
  // A quorum is told of each long lease, which renews its voter records and prolongs its quarantines. So some seeds stop using them.
  const longLeasesEndMs = store === 'quorum' ? dice.pick([0, 5 * DAY_MS, 5 * DAY_MS, durationMs, durationMs]) : durationMs
  const isEndless = longLeasesEndMs === durationMs
  const longLeaseMs = dice.pick(isEndless ? [10, 30, 80, 200, 365] : [1, 1, 3, 30]) * DAY_MS
  const windowMs = isEndless ? dice.pick([30, 30, 60]) * DAY_MS : longLeaseMs
  const eventFaults = dice.chance(isEndless ? 0.5 : 0.8) ? [] : dice.subset(['kill', 'close', 'outage', 'pause', 'partition'] as const, 0.5)
  const restartDay = isEndless ? 30 : (longLeasesEndMs + 2 * longLeaseMs) / DAY_MS + dice.pick([1, 10, 200])
  const stepMs = getRestartStepMs(isEndless ? 1.1 * Math.max(longLeaseMs, windowMs) : 30_000)
  const restartsMs = Array.from({ length: mixed.redis.serverCount }, (_, index) => restartDay * DAY_MS + 20_000 + index * stepMs)
  const isRestarted = store === 'quorum' && eventFaults.length === 0
  const rollingRestartsMs = isRestarted ? restartsMs.filter((atMs) => atMs < durationMs) : []
  const workdays = [...new Set([restartDay, ...createWorkdays(dice, dayCount)])].sort((a, b) => a - b)
  const isDurable = store === 'quorum' ? !isRestarted : mixed.redis.isDurable
  return {
    durationMs,
    calendar: { workdays, longLeaseMs, longLeasesEndMs },
    // Waiters poll, and so do the holders on two of the databases.
    defaultWaitMs: 1_000,
    checkEveryMs: 10 * DAY_MS,
    processCount: 2,
    maxLatencyMs: dice.pick([0.3, 2]),
    // A quorum takes its tokens from the clocks of the processes, which would drift apart by an hour.
    maxDrift: store === 'quorum' ? 0 : MAX_DRIFT_PER_LEASE_MS / longLeaseMs,
    operations: ['mutex', 'query', ...counted, ...(UNSUPPORTED[store]?.includes('transaction') ? [] : ['transaction' as const])],
    features: ['try', 'status', 'actualWeight', 'extend'],
    rateLimit: { windowMs, ...(store === 'quorum' ? { maxCalls: 1 } : dice.pick([{ maxCalls: 3 }, { maxCalls: 4, maxWeight: 9 }])) },
    eventFaults,
    meanFaultIntervalMs: durationMs / 6,
    redis: { ...mixed.redis, isDurable, isNewQuorum: isRestarted, impairsMinority: false, rollingRestartsMs },
  }
}

/** docs/redis-topologies.md: wait for the quarantine to end, and then for the longest lease. A process finds the server within a renewal. */
function getRestartStepMs(leaseMs: number): number {
  return 3_000 + leaseMs / 3 + Math.max(QUARANTINE_MS, leaseMs + 1_000) + leaseMs
}

/** The largest minority fails and stays down, in some seeds from the start. */
function createMinorityDown(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const { serverCount } = mixed.redis
  const indexes = dice.shuffle([...Array(serverCount).keys()]).slice(majoritySize(serverCount))
  const failures = indexes.map((index) => ({
    index,
    atMs: Math.max(0, dice.between(-1_000, 8_000)),
    kind: dice.pick(['stop', 'hang'] as const),
  }))
  return {
    durationMs: 20_000,
    maxIdleMs: dice.pick([500, 2_000, 6_000]),
    maxLatencyMs: dice.pick([0.3, 2, 10]),
    leasesMs: [dice.pick([1_000, 3_000, 8_000, 30_000])],
    handOverLimit: dice.pick([0, mixed.handOverLimit]),
    operations: mixed.operations.filter((operation) => operation !== 'forceRelease'),
    features: mixed.features.filter((feature) => feature !== 'block'),
    redis: { ...mixed.redis, isNewQuorum: false, failures },
  }
}

/** Durable servers restart one after the other. A last round finds them all up. */
function createMaintenance(dice: Dice, { redis }: Scenario): Partial<Scenario> {
  const { startMs, roundMs, downAfterMs } = MAINTENANCE
  const failures = Array.from({ length: redis.serverCount }, (_, index): PlannedFailure => {
    return { index, atMs: startMs + index * roundMs + downAfterMs, kind: 'all data', durationMs: dice.between(6_000, 12_000) }
  })
  const latencyMs = dice.pick([2, 10])
  return {
    durationMs: startMs + redis.serverCount * roundMs + downAfterMs,
    processCount: dice.intInRange([2, 3]),
    minLatencyMs: latencyMs,
    maxLatencyMs: latencyMs,
    leasesMs: [60 * MINUTE_MS],
    // A waiter is queued on every server, so a bare majority is most likely for a single attempt.
    defaultWaitMs: dice.pick([0, 2_500]),
    features: dice.subset(['extend'] as const, 0.5),
    redis: { ...redis, isDurable: true, isNewQuorum: false, failures },
  }
}

/** One server misses the lock, and another loses it. The run outlasts the quarantine for a default lease. */
function createLongExtension(dice: Dice, { redis }: Scenario): Partial<Scenario> {
  const { acquiredAtMs, emptiedAtMs } = EXTENSION
  const failures: PlannedFailure[] = [
    { index: 0, atMs: 0, kind: 'all data', durationMs: dice.between(acquiredAtMs + 1_000, emptiedAtMs - 1_500) },
    { index: 1, atMs: emptiedAtMs, kind: 'no data', durationMs: dice.logUniform(60, 3_000) },
  ]
  const load = { durationMs: emptiedAtMs + QUARANTINE_MS + 10_000, processCount: 2, maxLatencyMs: 2 }
  return { ...load, redis: { ...redis, serverCount: 3, isDurable: true, isNewQuorum: false, failures } }
}

/** The throughput suffices for what is in flight and for all renewals, so only the order of the package's queues can cost a lock. */
function createOverload(dice: Dice, { store, redis }: Scenario): Partial<Scenario> {
  const processCount = dice.pick([2, 2, 3])
  const leaseMs = dice.pick([3_000, 8_000])
  const hasRecords = store === 'mysql' || store === 'mongodb'
  const roundCount = hasRecords && processCount === 3 ? ROUNDS_FOR_THREE_READERS : ROUNDS_PER_LEASE
  const operationsPerLease = roundCount * processCount * SCALED_IN_FLIGHT
  const isRedis = store === 'redis' || store === 'quorum'
  const plainKinds = dice.pick<Overload['kinds']>([['common name'], ['own name'], ['common name', 'own name']])
  const overload: Overload = {
    operationMs: leaseMs / operationsPerLease,
    boundDivisor: MAX_IN_FLIGHT[isRedis ? 'redis' : 'database'] / SCALED_IN_FLIGHT,
    requestCount: (OVERLOAD_FACTOR * operationsPerLease) / 2 / processCount,
    kinds: store === 'quorum' ? plainKinds : dice.pick<Overload['kinds']>([['job'], ['job', ...plainKinds]]),
    isShuffled: dice.chance(0.5),
  }
  const isCustomBackend = store === 'mongodb' && dice.chance(0.5)
  return {
    overload,
    processCount,
    durationMs: 3_000,
    leasesMs: [leaseMs],
    maxLatencyMs: dice.pick([0.3, 2, 20]),
    reservesBatches: !isCustomBackend,
    // A permit is a lease of one window, so the window must outlast what is in flight too.
    rateLimit: { windowMs: leaseMs, ...(store === 'quorum' ? { maxCalls: 1 } : { maxCalls: 10, concurrency: 3 }) },
    redis: { ...redis, serverCount: Math.min(redis.serverCount, 3), isNewQuorum: false, impairsMinority: false },
  }
}

function getOverrides(dice: Dice, mixed: Scenario): Partial<Scenario> {
  const counted: Operation[] = mixed.store === 'quorum' ? ['readWrite'] : ['readWrite', 'semaphore']
  const calm = { ...NO_FAULTS, features: [], leasesMs: [30_000], maxDrift: 0.0001, maxSkewMs: 1 }
  // A quorum has no semaphores.
  const noQuorum = mixed.store === 'quorum' ? { store: 'redis' as const, redis: { ...mixed.redis, ...SINGLE_REDIS } } : {}
  switch (mixed.workload) {
    case 'mixed':
      return {}
    case 'losses':
      return createLosses(dice, mixed)
    case 'overload':
      return { ...calm, ...createOverload(dice, mixed) }
    case 'transactions':
      return createTransactions(dice, mixed)
    case 'longWindow':
      return { ...calm, ...noQuorum, ...createLongWindow(dice, mixed) }
    case 'minorityDown':
      return { ...calm, ...createMinorityDown(dice, mixed) }
    case 'maintenance':
      return { ...calm, ...createMaintenance(dice, mixed) }
    case 'longExtension':
      return { ...calm, ...createLongExtension(dice, mixed) }
    case 'workflows': {
      // Other holders make attempts wait, and time out. A lease should usually outlast a run.
      const operations: Operation[] = ['owner', 'owner', dice.pick(['mutex', 'severalNames', ...counted])]
      const features = [...mixed.features, ...dice.subset(['try', 'waitMs', 'extend', 'longWork'] as const, 0.5)]
      const eventFaults = [...mixed.eventFaults, ...dice.subset(['kill', 'close', 'pause', 'partition'] as const, 0.3)]
      const faults = dice.chance(0.3) ? { ...NO_FAULTS, eventFaults: dice.subset(['kill', 'close'] as const, 0.5) } : { eventFaults }
      return { ...faults, operations, features, taskCount: 1, maxIdleMs: 2_000, leasesMs: [dice.pick([3_000, 8_000, 30_000, 30_000])] }
    }
    case 'crashes': {
      // Any other fault would excuse a late grant. The lease must be longer than the claim window.
      const contended = { names: ['a'], processCount: 4, taskCount: 1, maxIdleMs: 300, maxLatencyMs: 2, durationMs: 40_000 }
      const faults = { eventFaults: ['kill' as const], meanFaultIntervalMs: 4_000 }
      if (dice.chance(0.4)) return { ...calm, ...contended, ...faults, operations: ['mutex'], features: ['longWork'] }
      // The other holders of a semaphore or a read lock go on renewing their leases while that of a killed one expires.
      const operations = [dice.pick(counted)]
      return { ...calm, ...contended, ...faults, operations, features: ['longWork'], leasesMs: [dice.pick([3_000, 8_000])] }
    }
    case 'revokedHandoffs': {
      // After the clock was set back, only the store's last token keeps the next one above those of handoffs.
      const load = { processCount: 2, taskCount: 1, maxLatencyMs: 2, durationMs: 15_000, handOverLimit: undefined }
      return { ...calm, ...load, eventFaults: ['setServerClockBack'], meanFaultIntervalMs: 3_000 }
    }
    case 'year':
      return { ...calm, ...createYear(dice, mixed, counted) }
    case 'lateRequests': {
      const contended = { names: ['a'], taskCount: 1, leasesMs: [8_000], faultCorrelation: 0.8 }
      const messageFaults = { delay: dice.between(0.05, 0.2), loss: 0, reset: dice.pick([0, 0.05]), lostNotification: 0.8 }
      // The lock is taken from a holder that keeps working.
      const removal = { maxIdleMs: 2_000, eventFaults: [dice.pick(['deleteData', 'forceRelease'] as const)] }
      if (mixed.store !== 'quorum') return { ...contended, ...removal, messageFaults, features: ['longWork', 'try'] }
      // The vote is often split, and many holders have a bare majority.
      const redis = { ...mixed.redis, serverCount: 3, isNewQuorum: false, impairsMinority: false }
      const load = {
        processCount: 4,
        maxIdleMs: 300,
        durationMs: 40_000,
        operations: ['mutex' as const],
        handOverLimit: 0,
        features: ['longWork' as const],
      }
      const eventFaults = dice.subset(['outage', 'partitionServer'] as const, 0.6)
      // With a long lease, a pushed vote whose confirmation is lost expires before the first renewal.
      const [leaseMs, loss] = dice.pick<[number, number]>([
        [8_000, 0],
        [30_000, 0.05],
      ])
      const faults = { eventFaults, faultCorrelation: 0.02, messageFaults: { ...messageFaults, loss, lostNotification: 0 } }
      return { ...contended, ...load, ...faults, redis, leasesMs: [leaseMs] }
    }
    case 'abandonedRequests': {
      // A grant that nobody releases keeps the other requests waiting long after the last fault.
      const load = { names: ['a'], taskCount: 1, maxIdleMs: 2_000, maxLatencyMs: 10, durationMs: 15_000 }
      const messageFaults = { delay: dice.pick([0, 0.02]), loss: dice.pick([0, 0.02]), reset: dice.pick([0, 0.05]), lostNotification: 0 }
      const faults = { messageFaults, eventFaults: ['partition' as const], meanFaultIntervalMs: 4_000 }
      return { ...calm, ...load, ...faults, operations: ['mutex', dice.pick(['mutex', ...counted])], features: ['try', 'waitMs', 'signal'] }
    }
    case 'occasional':
      // Unused names are pruned, and their keys expire, after an hour.
      return { durationMs: 600 * MINUTE_MS, maxIdleMs: 150 * MINUTE_MS, meanFaultIntervalMs: 60 * MINUTE_MS }
    case 'smallLimit': {
      // Most promises of progress apply only without faults.
      const features = [...mixed.features, ...dice.subset(['pause', 'actualWeight', 'status'] as const, 0.5)]
      return { ...(dice.chance(0.3) && NO_FAULTS), operations: ['rateLimit'], features, maxIdleMs: dice.pick([500, 2_000, 10_000]) }
    }
    case 'largeLimit': {
      const maxCalls = dice.intInRange([50, 200])
      const limits = dice.pick([{ maxCalls }, { maxWeight: 2 * maxCalls }, { maxCalls, maxWeight: 2 * maxCalls }])
      const rateLimit = { windowMs: dice.pick([500, 2_000, 5_000, 10_000]), ...limits, concurrency: dice.pick([undefined, undefined, 30]) }
      const load = { durationMs: 20_000, processCount: dice.intInRange([2, 3]), taskCount: 1, maxIdleMs: 3_000, leasesMs: [8_000] }
      const eventFaults = [...mixed.eventFaults, ...dice.subset(['kill', 'pause', 'preempt', 'outage'] as const, 0.3)]
      const hasPools = mixed.store === 'redis' || mixed.store === 'quorum' || dice.chance(0.5)
      const features = [...mixed.features, ...dice.subset(['actualWeight', 'status'] as const, 0.5)]
      return { ...noQuorum, ...load, rateLimit, hasPools, features, eventFaults, maxLatencyMs: dice.pick([0.3, 2, 10]) }
    }
    case 'refunds':
      return { ...calm, ...noQuorum, ...createRefunds(dice, mixed) }
    case 'fleet': {
      const limits = dice.pick([{ maxCalls: 70 }, { maxWeight: 200 }, { maxCalls: 100, maxWeight: 150 }])
      const rateLimit = { windowMs: dice.pick([5_000, MINUTE_MS, DAY_MS]), ...limits }
      const load = { durationMs: 12_000, processCount: 4, taskCount: 1, maxLatencyMs: 2, defaultWaitMs: 1_000 }
      return { ...calm, ...noQuorum, ...load, rateLimit, features: ['actualWeight', ...dice.subset(['killAtStart'] as const, 0.3)] }
    }
    case 'distantLimit': {
      const latencyMs = dice.between(30, 80)
      const rateLimit = { windowMs: MINUTE_MS, maxCalls: dice.intInRange([300, 450]), maxWeight: 100_000 }
      const load = { durationMs: 20_000, processCount: dice.intInRange([2, 3]), taskCount: 1 }
      return { ...calm, ...noQuorum, ...load, rateLimit, minLatencyMs: latencyMs, maxLatencyMs: latencyMs }
    }
    case 'busyLock':
      return { ...calm, durationMs: 3_000, taskCount: dice.intInRange([2, 6]), maxLatencyMs: 2, handOverLimit: dice.pick([2, undefined]) }
    case 'slowProcess':
      return {
        ...calm,
        durationMs: 60_000,
        processCount: 3,
        handOverLimit: dice.pick([0, 0, undefined]),
        taskCount: dice.intInRange([1, 2]),
        maxLatencyMs: 2,
        slowRoundTripMs: dice.between(300, mixed.store === 'mysql' ? 1_000 : 2_000),
        operations: [dice.pick(['mutex', ...counted, ...counted])],
      }
    case 'manyNames': {
      const names = Array.from({ length: dice.intInRange([100, 300]) }, (_, index) => `n${index}`)
      const maxLatencyMs = dice.pick([2, 30, 100])
      const network = { minLatencyMs: maxLatencyMs / 2, maxLatencyMs, poolSize: dice.pick([3, 10]), recordMs: dice.pick([0.05, 0.5]) }
      return { ...calm, ...network, durationMs: 3_000, processCount: dice.intInRange([2, 3]), names, leasesMs: [15_000] }
    }
    case 'longWait': {
      const waiting = { ...calm, processCount: 3, maxLatencyMs: 10, durationMs: dice.between(2, 12) * MINUTE_MS }
      // The queue's keys expire after an hour, unless its waiters renew them.
      if (mixed.store === 'redis' && dice.chance(0.3)) return { ...waiting, durationMs: 65 * MINUTE_MS, handOverLimit: 0 }
      if (mixed.store !== 'quorum') return waiting
      const leaseMs = dice.pick([3_000, 30_000])
      const features = dice.subset(['extend'] as const, 0.5)
      const stepMs = getRestartStepMs(features.length > 0 ? MAX_EXTENSION * leaseMs : leaseMs)
      const rollingRestartsMs = Array.from({ length: mixed.redis.serverCount }, (_, index) => leaseMs + 2_000 + index * stepMs)
      const redis = { ...mixed.redis, isDurable: false, isNewQuorum: false, rollingRestartsMs }
      return { ...waiting, features, leasesMs: [leaseMs], redis, durationMs: (rollingRestartsMs.at(-1) as number) + stepMs }
    }
  }
}
