/** What each process does in the workloads of `scenario.ts`. */

import { NEVER } from '../history.js'
import { LONG_WINDOW, MAX_EXTENSION, type Workload } from '../scenario.js'
import type { Application } from './application.js'
import { useGuard } from './guarded.js'
import type { Holder } from './holder.js'
import { callInBurst, callOnce, callTogether, countHolders, pause, readStatus, reset } from './limiter.js'
import { hold, OPERATIONS, selectMutex, selectNames, selectReadWrite, selectSemaphore, type Target, transfer } from './operations.js'
import { runOverload } from './overload.js'
import { extendOnBareMajority, runDuringMaintenance } from './restarts.js'
import { runForYears } from './year.js'

/** Many small runs find more than a few large ones, and their traces are shorter. */
const MAX_MIXED_CALLS = 150
const MAX_BUSY_CALLS = 700
const MAX_REFUND_CALLS = 80
const MAX_TRANSACTION_CALLS = 400
/** The mean time between the calls of `longWindow`, across all processes. */
const CALL_GAP_MS = 3_000
/** More processes than a pool has shares. */
const FLEET_SIZE = 28
/** The share of a limiter's rate that a steady load uses. */
const STEADY_LOAD = 0.8

/** Returns the concurrent tasks of a process. */
type Program = (application: Application) => (() => Promise<unknown>)[]

const isFirst = ({ process }: Application): boolean => process.pid === 1
const workFor = (durationMs: number) => (holder: Holder) => holder.workInSteps(Math.ceil(durationMs / 1_000), Math.min(durationMs, 1_000))

function holdFor(application: Application, target: Target, durationMs: number): Promise<unknown> {
  return hold(application, target, workFor(durationMs), { ttlMs: application.scenario.leasesMs[0] as number, waitMs: NEVER })
}

function repeat(application: Application, maxCalls: number, step: () => Promise<unknown>, taskCount = application.scenario.taskCount) {
  const { process, scenario, deployment } = application
  return Array.from({ length: taskCount }, () => async () => {
    while (application.isRunning && process.nowMs < scenario.durationMs && deployment.history.calls.length < maxCalls) await step()
  })
}

const runRandomOperations: Program = (application) => {
  const { dice, process, scenario } = application
  return repeat(application, MAX_MIXED_CALLS, async () => {
    await OPERATIONS[dice.pick(scenario.operations)](application)
    await process.sleep(dice.chance(0.4) ? dice.logUniform(0.01, 100) : dice.between(0, scenario.maxIdleMs))
  })
}

export const PROGRAMS: Record<Workload, Program> = {
  mixed: runRandomOperations,
  workflows: runRandomOperations,
  crashes: runRandomOperations,
  lateRequests: runRandomOperations,
  abandonedRequests: runRandomOperations,
  occasional: runRandomOperations,
  smallLimit: runRandomOperations,
  minorityDown: runRandomOperations,
  overload: runOverload,
  maintenance: (application) => [() => runDuringMaintenance(application)],
  longExtension: (application) => [() => extendOnBareMajority(application)],
  year: (application) => [() => runForYears(application)],

  /** Holders keep their locks for seconds while others wait. In some seeds, new processes arrive that have never seen the server. */
  losses(application) {
    const { dice, process, scenario, deployment } = application
    const startWorker = async () => {
      await process.sleep(dice.between(500, 4_000))
      if (process.nowMs < scenario.faultsEndMs) deployment.startWorker((worker) => OPERATIONS[dice.pick(scenario.operations)](worker))
    }
    const startsWorkers = isFirst(application) && scenario.features.includes('newcomers')
    return [...runRandomOperations(application), ...repeat(application, MAX_MIXED_CALLS, startWorker, startsWorkers ? 1 : 0)]
  },

  transactions(application) {
    const { dice, process } = application
    return repeat(application, MAX_TRANSACTION_CALLS, () => useGuard(application).then(() => process.sleep(dice.logUniform(1, 500))))
  },

  /** Calls that are seconds apart use up the quota. Nothing happens until their window is about to end, and others compete for it. */
  longWindow(application) {
    const { dice, process, scenario, deployment } = application
    const runRound = async (startMs: number, durationMs: number) => {
      await process.sleep(Math.max(0, startMs - process.nowMs))
      while (application.isRunning && process.nowMs < startMs + durationMs) {
        application.spawn(process.nowMs, () => callOnce(application, 2_000, 0))
        deployment.disturb(application)
        await process.sleep(dice.between(0, 2 * scenario.processCount * CALL_GAP_MS))
        if (application.isRunning) await readStatus(application)
      }
    }
    const { firstRoundMs, leadMs, secondRoundMs } = LONG_WINDOW
    return [() => runRound(0, firstRoundMs).then(() => runRound(scenario.rateLimit.windowMs - leadMs, secondRoundMs))]
  },

  /** The first process hands a lock off locally, with tokens that the store has not seen. The other queues, and force-releases it. */
  revokedHandoffs(application) {
    const { dice, process } = application
    const target = selectMutex(application, 'a')
    if (isFirst(application)) return repeat(application, MAX_MIXED_CALLS, () => holdFor(application, target, dice.between(60, 600)), 3)
    const revoke = () => application.call('forceRelease', ['a'], () => application.locksmith.forceRelease('a'))
    return repeat(application, MAX_MIXED_CALLS, async () => {
      await process.sleep(dice.between(500, 2_000))
      await Promise.all([holdFor(application, target, 1), process.sleep(dice.between(0, 50)).then(revoke)])
    })
  },

  /** Bursts of calls, whose permits end close enough together to be pooled or merged. */
  largeLimit(application) {
    const { dice, process, scenario } = application
    return repeat(application, MAX_BUSY_CALLS, async () => {
      await callInBurst(application, dice.intInRange([10, 70]))
      await process.sleep(dice.between(0, scenario.maxIdleMs))
      await countHolders(application)
    })
  },

  /** Calls share a pool, and some outlast it or a reset. `status()` then shows whether a refund has taken the permits of another call. */
  refunds(application) {
    const { dice, process } = application
    const call = () => callTogether(application, dice.intInRange([2, 5]), 4_000)
    const resetAndCall = () => process.sleep(dice.logUniform(1, 300)).then(() => reset(application).then(call))
    return repeat(application, MAX_REFUND_CALLS, async () => {
      await Promise.all([call(), application.uses('reset') && resetAndCall()])
      await process.sleep(dice.between(0, 1_500))
      await readStatus(application)
    })
  },

  /** Each process makes a few calls and is replaced, except for the first, which reads the store. */
  fleet(application) {
    const { dice, process, deployment } = application
    const read = () => Promise.all([countHolders(application), readStatus(application)])
    if (isFirst(application)) return repeat(application, NEVER, () => process.sleep(2_000).then(read))
    const work = async () => {
      await callTogether(application, dice.intInRange([1, 4]), 20)
      if (process.pid < FLEET_SIZE && application.isRunning) deployment.replace(application, 'close')
    }
    return [work]
  },

  /** Calls arrive at a steady rate below the limit, however many are waiting. The first process gets two 429s in a row. */
  distantLimit(application) {
    const { process, scenario } = application
    const { windowMs, maxCalls = 1 } = scenario.rateLimit
    const load = repeat(application, NEVER, () => {
      application.spawn(process.nowMs, () => callOnce(application, 300, 0))
      return process.sleep((scenario.processCount * windowMs) / (STEADY_LOAD * maxCalls))
    })
    const interrupt = async () => {
      await process.sleep(1_000)
      await pause(application, 1_500, 2_000)
      await pause(application, 30, 100)
    }
    return isFirst(application) ? [...load, interrupt] : load
  },

  /** The first process requests a lock that the others keep handing off locally. */
  busyLock(application) {
    const { dice, process, scenario } = application
    const [target, maxHoldMs] = [selectMutex(application, 'a'), dice.pick([2, 30])]
    const use = () => holdFor(application, target, dice.between(1, maxHoldMs))
    const useAndPause = () => use().then(() => process.sleep(dice.between(0, 300)))
    return repeat(application, MAX_BUSY_CALLS, isFirst(application) ? useAndPause : use, isFirst(application) ? 1 : scenario.taskCount)
  },

  /** The first process joins the queue of a busy lock, and keeps its share for longer than a lease. */
  slowProcess(application) {
    const { dice, scenario } = application
    const [operation] = scenario.operations
    const counted = operation === 'semaphore' ? selectSemaphore(application, 1) : selectReadWrite(application, 'read', 'a')
    const target = operation === 'mutex' ? selectMutex(application, 'a') : counted
    const connect = () => holdFor(application, selectMutex(application, 'b'), 1_000)
    if (isFirst(application)) return [() => connect().then(() => holdFor(application, target, 35_000))]
    return repeat(application, NEVER, () => holdFor(application, target, dice.between(200, 600)))
  },

  /** Each process holds a lock of its own, while all work through the same names at once. */
  manyNames(application) {
    const { process, scenario } = application
    let remainingCount = scenario.names.length
    const keepOwnLock = async (holder: Holder) => {
      while (remainingCount > 0 && holder.isWorking) await holder.workInSteps(1, 500)
    }
    const use = (name: string) => async () => {
      await process.sleep(scenario.durationMs - process.nowMs)
      await holdFor(application, selectMutex(application, name), 20)
      remainingCount -= 1
    }
    return [() => hold(application, selectMutex(application, process.name), keepOwnLock), ...scenario.names.map(use)]
  },

  /** The first process holds a lock for minutes, or transfers it to one that does. The others wait for it. */
  longWait(application) {
    const { dice, process, scenario } = application
    const [target, options] = [selectMutex(application, 'a'), { ttlMs: scenario.leasesMs[0] as number, waitMs: NEVER }]
    const work = async (holder: Holder) => {
      for (let part = 0; part < 10 && holder.isWorking; part++) {
        if (application.uses('extend', 0.7)) await holder.extend(Math.ceil(options.ttlMs * dice.between(1, MAX_EXTENSION)))
        await workFor(scenario.durationMs / 10)(holder)
      }
    }
    const wait = () => holdFor(application, dice.chance(0.5) ? target : selectNames(application, ['a', 'b']), 100)
    if (!isFirst(application)) return [() => process.sleep(1_500).then(wait)]
    return [() => hold(application, target, dice.chance(0.3) ? (holder) => transfer(application, holder, work) : work, options)]
  },
}
