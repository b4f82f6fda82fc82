/** What a seed decides in advance. Each seed enables only some faults and features, because frequent faults hide rare ones. */

import type { Dice } from './world/dice.js'

const EVENT_FAULTS = [
  'pause',
  'preempt',
  'suspend',
  'freeze',
  'kill',
  'close',
  'partition',
  'outage',
  'setProcessClock',
  'setServerClockBack',
] as const
/** These suspend mutual exclusion, so few seeds have them. */
const DESTRUCTIVE_FAULTS = ['setServerClockForward', 'deleteData'] as const
const OPERATIONS = [
  'mutex',
  'severalNames',
  'readWrite',
  'semaphore',
  'once',
  'lead',
  'webLock',
  'transfer',
  'transaction',
  'query',
] as const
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
] as const
const LEASES_MS = [150, 400, 1_000, 3_000, 3_000, 8_000, 30_000]

export type EventFault = (typeof EVENT_FAULTS | typeof DESTRUCTIVE_FAULTS)[number]
export type Operation = (typeof OPERATIONS)[number] | 'forceRelease' | 'steal'
export type Feature = (typeof FEATURES)[number] | 'block'
export type Scenario = ReturnType<typeof createScenario>

export function createScenario(dice: Dice) {
  const faultShare = dice.pick([0, 0.1, 0.1, 0.2, 0.2, 0.4, 0.8])
  const rate = (share: number, max: number) => (dice.chance(share) ? Number(dice.logUniform(max / 30, max).toPrecision(2)) : 0)
  const leasesMs = [dice.pick(LEASES_MS), ...dice.subset(LEASES_MS, 0.15)]
  const durationMs = dice.intInRange([15_000, 40_000])
  const eventFaults: EventFault[] = [
    ...dice.subset(EVENT_FAULTS, faultShare),
    ...dice.subset(['kill', 'setServerClockBack'] as const, 0.15),
    ...dice.subset(DESTRUCTIVE_FAULTS, 0.03),
  ]
  const operations: Operation[] = [
    dice.pick(OPERATIONS.filter((operation) => operation !== 'query')),
    ...dice.subset(OPERATIONS, dice.pick([0.1, 0.3, 0.7])),
    ...dice.subset(['forceRelease', 'steal'] as const, 0.15),
  ]
  const features: Feature[] = [...dice.subset(FEATURES, dice.pick([0.1, 0.4, 0.8])), ...dice.subset(['block'] as const, faultShare)]
  return {
    database: dice.pick(['mysql', 'mongodb', 'postgres'] as const),
    /** No operation begins after this time. */
    durationMs,
    faultsEndMs: durationMs - 3_000,
    processCount: dice.intInRange([2, 4]),
    /** How many operations a process runs concurrently. */
    taskCount: dice.intInRange([1, 3]),
    names: ['a', 'b', 'c'].slice(0, dice.intInRange([1, 3])),
    leasesMs,
    maxIdleMs: dice.pick([2_000, 6_000, 10_000, 15_000]),
    /** The guarantees require a round trip to take far less than a lease. */
    maxLatencyMs: Math.min(dice.pick([0.3, 2, 2, 10, 60, 400]), Math.min(...leasesMs) / 20),
    maxDrift: dice.pick([0, 0.0001, 0.004]),
    handOverLimit: dice.pick([0, 2, undefined, undefined]),
    operations,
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
  }
}
