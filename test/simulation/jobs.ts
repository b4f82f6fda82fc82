/** Runs seeds in this process or in a child process. Each job has its own copy of the package, and its own Redis server. */

import { fork } from 'node:child_process'
import { on, once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { describeViolation } from './invariants/index.js'
import type { Counts } from './invariants/tally.js'
import { LuaHost } from './redis/lua-host.js'
import { Simulation } from './simulation.js'
import { loadPackage } from './world/package.js'

interface Task {
  readonly seed: number
  /** Runs the seed again with a trace, to check that a replay takes the same course. */
  readonly isRepeated: boolean
}

interface Outcome {
  readonly problems: readonly string[]
  readonly counts: Counts
  readonly holdCount: number
  readonly limitedCount: number
  readonly simulatedMs: number
}

/** Runs one task at a time. */
export interface Job {
  run(task: Task): Promise<Outcome>
  stop(): Promise<void>
}

export async function startLocalJob(dist: string): Promise<Job> {
  const halocksmith = loadPackage(dist)
  const luaHost = await LuaHost.start()
  // Capturing them takes much of the time. A replay has them.
  Error.stackTraceLimit = 0
  const run = async ({ seed, isRepeated }: Task): Promise<Outcome> => {
    const simulation = new Simulation(seed)
    const { world, history, scenario, counts } = simulation
    const problems = (await simulation.run(halocksmith, luaHost)).map(describeViolation)
    if (isRepeated) {
      const again = new Simulation(seed, true)
      await again.run(halocksmith, luaHost)
      if (again.world.digest !== world.digest) problems.push('the replay took another course')
    }
    return {
      problems: problems.map((problem) => `Seed ${seed} (${scenario.store}, ${scenario.workload}): ${problem}`),
      counts,
      holdCount: history.holds.length,
      limitedCount: history.limitedCalls.length,
      simulatedMs: world.nowMs,
    }
  }
  return { run, stop: luaHost.stop }
}

export function startChildJob(dist: string): Job {
  const toPath = (file: string) => fileURLToPath(new URL(file, import.meta.url))
  const child = fork(toPath('../../scripts/run-typescript.mjs'), [toPath('child.ts'), dist])
  const exited = once(child, 'exit')
  const replies = on(child, 'message', { close: ['exit'] })
  return {
    async run(task) {
      child.send(task)
      const { done, value } = await replies.next()
      if (done) throw new Error(`The process for seed ${task.seed} has exited with ${child.signalCode ?? child.exitCode}`)
      return value[0]
    },
    async stop() {
      if (child.connected) child.disconnect()
      await exited
    },
  }
}
