/** One run: starts the processes, injects faults, lets everything finish without faults, and checks the history. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { PostgresDatabase } from './databases/postgres.js'
import { RecordDatabase } from './databases/records.js'
import { History } from './history.js'
import { findViolations, type Violation } from './invariants/index.js'
import type { Counts } from './invariants/tally.js'
import { RedisDeployment } from './redis/deployment.js'
import type { LuaHost } from './redis/lua-host.js'
import { createScenario, type ProcessFault, type Scenario, type StoreFault } from './scenario.js'
import type { SimulatedStore } from './store.js'
import { Application, type Deployment } from './workload/application.js'
import { OPERATIONS } from './workload/operations.js'
import { PROGRAMS } from './workload/programs.js'
import { Dice } from './world/dice.js'
import { Link, SLOW_JITTER } from './world/network.js'
import type { Package } from './world/package.js'
import { SimulatedProcess } from './world/process.js'
import { World } from './world/world.js'

/** Long enough for a queue of holders that were all killed. */
const RECOVERY_LIMIT_MS = 600_000
/** The package's clock stops its sampling timer at the first sample without other timers. */
const TIMER_LINGER_MS = 3_000
/** A fault during a delay can cause further delays, without end. */
const MAX_FAULTS = 60
/** The share of a workflow's attempts that get a fault of their own. Others would rarely fall between two of their requests. */
const DISTURBED_SHARE = 0.05

/** The generator's sequences for consecutive states are related, so a seed is mixed first. Nearby seeds can get the same state. */
export function toDiceState(seed: number): number {
  return new Dice(seed).next() * 2 ** 32
}

export class Simulation {
  readonly world: World
  readonly scenario: Scenario
  readonly history: History
  /** What the invariants have checked and excused, once the run has ended. */
  readonly counts: Counts = {}
  private deployment!: Deployment
  private processCount = 0
  private faultCount = 0

  constructor(seed: number, isTraced = false) {
    const dice = new Dice(toDiceState(seed))
    this.world = new World(dice, isTraced)
    this.scenario = createScenario(dice)
    this.world.boundDivisor = this.scenario.overload?.boundDivisor ?? 1
    this.history = new History(this.scenario)
  }

  async run(halocksmith: Package, luaHost: LuaHost): Promise<Violation[]> {
    const { world, scenario, history } = this
    const applications: Application[] = []
    const disturb = (application: Application) => {
      const { process, link } = application
      if (world.dice.chance(DISTURBED_SHARE)) this.scheduleFault(process.nowMs + world.dice.between(0, 20 * link.latencyMs), application)
    }
    const replace: Deployment['replace'] = (application, how) => this.inject(how, application)
    const startWorker: Deployment['startWorker'] = (task) => this.startProcess((worker) => [() => task(worker).then(() => worker.close(0))])
    this.deployment = {
      halocksmith,
      store: this.createStore(luaHost),
      history,
      applications,
      commitCounts: new Map(),
      disturb,
      replace,
      startWorker,
    }
    const getCurrent = () => applications.find(({ process }) => process === World.current)
    const listeners = Object.entries({
      'halocksmith:waiting': (event: any) => getCurrent()?.onWaiting(event.name),
      'halocksmith:lost': (event: any) => getCurrent()?.onLost(event.name),
    })
    for (const [channel, listener] of listeners) subscribe(channel, listener)
    const onCrash = (error: unknown) => void history.crashes.push(error)
    const isIdle = () =>
      world.nowMs >= scenario.durationMs && applications.every(({ taskCount, process }) => taskCount === 0 || !process.isAlive)
    process.on('unhandledRejection', onCrash).on('uncaughtException', onCrash)
    try {
      for (let i = 0; i < scenario.processCount; i++) this.startProcess()
      for (let dueMs = 0; dueMs < scenario.faultsEndMs; )
        this.scheduleFault((dueMs += world.dice.between(0, 2 * scenario.meanFaultIntervalMs)))
      await world.run(scenario.durationMs + RECOVERY_LIMIT_MS, isIdle)
      // close() would settle a request that hangs.
      if (isIdle()) for (const application of applications) application.spawn(world.nowMs, () => application.close(0))
      await world.run(scenario.durationMs + RECOVERY_LIMIT_MS, isIdle)
      await world.run(Math.max(...applications.map(({ process }) => process.nowMs)) + TIMER_LINGER_MS, () => false)
    } catch (error) {
      onCrash(error)
    }
    process.off('unhandledRejection', onCrash).off('uncaughtException', onCrash)
    for (const [channel, listener] of listeners) unsubscribe(channel, listener)
    return findViolations(history, this.counts)
  }

  private createStore(luaHost: LuaHost): SimulatedStore {
    const { world, history } = this
    const { store } = this.scenario
    if (store === 'redis' || store === 'quorum') return new RedisDeployment(world, luaHost, history)
    return new (store === 'postgres' ? PostgresDatabase : RecordDatabase)(world, history)
  }

  private startProcess(program = PROGRAMS[this.scenario.workload]): void {
    const { world, scenario } = this
    const { dice } = world
    const process = new SimulatedProcess(world, ++this.processCount, 1 + dice.between(-1, 1) * scenario.maxDrift)
    const slowLatencyMs = process.pid === 1 ? scenario.slowRoundTripMs / 2 / (1 + SLOW_JITTER) : 0
    const latencyMs = slowLatencyMs || dice.logUniform(scenario.minLatencyMs, scenario.maxLatencyMs)
    const link = new Link(process, scenario, latencyMs, this.history.outages)
    link.onDelay = ({ fromMs, untilMs }) => {
      if (dice.chance(scenario.faultCorrelation)) this.scheduleFault(dice.between(fromMs, untilMs))
    }
    process.wallOffsetMs += dice.between(-1, 1) * scenario.maxSkewMs
    process.at(world.nowMs + dice.between(0, 1_000), () => {
      world.log?.(process, `starts, with a round trip of ${(2 * link.latencyMs).toFixed(1)} ms`)
      const application = new Application(this.deployment, link)
      for (const task of program(application)) application.spawn(process.nowMs, task)
    })
  }

  private scheduleFault(dueMs: number, application?: Application): void {
    const { world, scenario } = this
    if (dueMs >= scenario.faultsEndMs || scenario.eventFaults.length === 0 || ++this.faultCount > MAX_FAULTS) return
    world.at(dueMs, () => {
      // A stalled process is ahead of the world, and its past cannot be changed.
      const candidates = application === undefined ? this.deployment.applications : [application]
      const target = world.dice.pick(candidates.filter(({ isRunning, process }) => isRunning && process.nowMs <= dueMs))
      if (target !== undefined) this.inject(world.dice.pick(scenario.eventFaults), target)
    })
  }

  private inject(fault: ProcessFault | StoreFault, application: Application): void {
    const { world } = this
    const { dice, nowMs } = world
    const { process, link } = application
    const durationMs = dice.logUniform(60, 15_000)
    const log = (text: string) => world.log?.('', `FAULT ${text}`)
    switch (fault) {
      case 'pause':
      case 'suspend':
        return process.stall(fault, durationMs)
      case 'freeze':
        // A freeze and a clock that is set back hide each other. The manual excludes a pause that no clock shows.
        if (process.unreadClockChange !== 'back') process.stall(fault, durationMs)
        return
      case 'preempt':
        process.preemption = { readings: dice.intInRange([1, 300]), durationMs }
        return
      case 'kill':
        log(`${process.name} is killed`)
        process.killedAtMs = Math.max(nowMs, process.nowMs)
        process.isCrashVisible = dice.chance(0.7)
        if (process.isCrashVisible) for (const connection of link.connections) connection.reset()
        return this.startProcess()
      case 'close':
        application.spawn(nowMs, () => application.close(dice.pick([0, 0, 1_000])))
        return this.startProcess()
      case 'partition':
        return link.partition(durationMs)
      case 'forceRelease':
        return application.spawn(nowMs, () => OPERATIONS.forceRelease(application))
      case 'setProcessClock': {
        const byMs = dice.pick([-1, 1]) * dice.logUniform(10, 3_600_000)
        if (byMs < 0 && process.unreadClockChange === 'ahead') return
        process.wallOffsetMs += byMs
        process.isClockSet = true
        if (byMs > 0) process.clockJumpsMs.push(nowMs)
        else process.unreadClockChange = 'back'
        return log(`the clock of ${process.name} is set by ${byMs.toFixed(0)} ms`)
      }
      default:
        return this.deployment.store.inject(fault, durationMs, link)
    }
  }
}
