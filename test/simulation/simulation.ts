/** One run: starts the processes, injects faults, lets everything finish without faults, and checks the history. */

import { PostgresDatabase } from './databases/postgres.js'
import { RecordDatabase } from './databases/records.js'
import { History } from './history.js'
import { findViolations, type Violation } from './invariants/index.js'
import { createScenario, type EventFault, type Scenario } from './scenario.js'
import { Application, type Deployment } from './workload/application.js'
import { OPERATIONS } from './workload/operations.js'
import { Dice } from './world/dice.js'
import { Link } from './world/network.js'
import type { Package } from './world/package.js'
import { SimulatedProcess } from './world/process.js'
import { World } from './world/world.js'

/** Long enough for a queue of holders that were all killed. */
const RECOVERY_LIMIT_MS = 600_000
/** The package's clock stops its sampling timer at the first sample without other timers. */
const TIMER_LINGER_MS = 3_000
/** Many small runs find more than a few large ones, and their traces are shorter. */
const MAX_CALLS = 150

export class Simulation {
  readonly world: World
  readonly scenario: Scenario
  readonly history: History
  private readonly deployment: Deployment
  private processCount = 0

  constructor(halocksmith: Package, seed: number, isTraced = false) {
    // The generator's sequences for consecutive states are related.
    const dice = new Dice(new Dice(seed).next() * 2 ** 32)
    this.world = new World(dice, isTraced)
    this.scenario = createScenario(dice)
    this.history = new History(this.scenario)
    const kind = this.scenario.database
    const database = kind === 'postgres' ? new PostgresDatabase(this.world) : new RecordDatabase(this.world, kind)
    this.deployment = { halocksmith, database, history: this.history, applications: [], commitCounts: new Map() }
  }

  async run(): Promise<Violation[]> {
    const { world, scenario, history } = this
    const { applications } = this.deployment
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
    return findViolations(history)
  }

  private startProcess(): void {
    const { world, scenario } = this
    const { dice } = world
    const process = new SimulatedProcess(world, ++this.processCount, 1 + dice.between(-1, 1) * scenario.maxDrift)
    const link = new Link(process, scenario, dice.logUniform(0.1, scenario.maxLatencyMs), this.history.outages)
    link.onDelay = ({ fromMs, untilMs }) => {
      if (dice.chance(scenario.faultCorrelation)) this.scheduleFault(dice.between(fromMs, untilMs))
    }
    process.wallOffsetMs += dice.between(-100_000, 100_000)
    process.at(world.nowMs + dice.between(0, 1_000), () => {
      world.log?.(process, `starts, with a round trip of ${(2 * link.latencyMs).toFixed(1)} ms`)
      const application = new Application(this.deployment, link)
      for (let i = 0; i < scenario.taskCount; i++) {
        application.spawn(process.nowMs, async () => {
          while (application.isRunning && process.nowMs < scenario.durationMs && this.history.calls.length < MAX_CALLS) {
            await OPERATIONS[dice.pick(scenario.operations)](application)
            await process.sleep(dice.chance(0.4) ? dice.logUniform(0.01, 100) : dice.between(0, scenario.maxIdleMs))
          }
        })
      }
    })
  }

  private scheduleFault(dueMs: number): void {
    const { world, scenario } = this
    if (dueMs >= scenario.faultsEndMs || scenario.eventFaults.length === 0) return
    world.at(dueMs, () => {
      // A stalled process is ahead of the world, and its past cannot be changed.
      const target = world.dice.pick(this.deployment.applications.filter(({ isRunning, process }) => isRunning && process.nowMs <= dueMs))
      if (target !== undefined) this.inject(world.dice.pick(scenario.eventFaults), target)
    })
  }

  private inject(fault: EventFault, application: Application): void {
    const { world, history, deployment } = this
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
        process.killedAtMs = nowMs
        // Otherwise its machine has failed, and the connections appear to be open.
        if (dice.chance(0.7)) for (const connection of link.connections) connection.reset()
        return this.startProcess()
      case 'close':
        application.spawn(nowMs, () => application.close(dice.pick([0, 0, 1_000])))
        return this.startProcess()
      case 'partition':
        link.partitionedUntilMs = Math.max(link.partitionedUntilMs, nowMs + durationMs)
        return void link.disturb(`partitioned for ${durationMs.toFixed(0)} ms`, link.partitionedUntilMs)
      case 'outage':
        log(`the database is down for ${durationMs.toFixed(0)} ms`)
        history.outages.push({ fromMs: nowMs, untilMs: nowMs + durationMs })
        deployment.database.transactions.clear()
        for (const { link } of deployment.applications) for (const connection of link.connections) connection.reset()
        return
      case 'setProcessClock': {
        const byMs = dice.pick([-1, 1]) * dice.logUniform(10, 3_600_000)
        if (byMs < 0 && process.unreadClockChange === 'ahead') return
        process.wallOffsetMs += byMs
        if (byMs > 0) process.clockJumpsMs.push(nowMs)
        else process.unreadClockChange = 'back'
        return log(`the clock of ${process.name} is set by ${byMs.toFixed(0)} ms`)
      }
      case 'setServerClockBack':
      case 'setServerClockForward': {
        const byMs = (fault === 'setServerClockBack' ? -1 : 1) * dice.logUniform(200, 200_000)
        deployment.database.clockOffsetMs += byMs
        history.clockChanges.push({ atMs: nowMs, byMs })
        return log(`the server's clock is set by ${byMs.toFixed(0)} ms`)
      }
      case 'deleteData':
        deployment.database.deleteData()
        history.deletionsMs.push(nowMs)
        return log('all rows are deleted')
    }
  }
}
