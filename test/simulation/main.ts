/** `npm run simulate`: see README.md. */

import { parseArgs } from 'node:util'
import { parseSeed } from '../support/util/random.mjs'
import type { Violation } from './invariants/index.js'
import { Simulation } from './simulation.js'
import { loadPackage, type Package } from './world/package.js'

const USAGE = 'Usage: npm run simulate -- [--seed N] [--seconds N] [--count N] [--keep-going] [--dist DIRECTORY]'
const DEFAULT_SECONDS = 60
/** One in this many seeds runs again with a trace, to check that a replay takes the same course. */
const REPLAY_INTERVAL = 200

function readOptions() {
  try {
    const text = { type: 'string' } as const
    const { values } = parseArgs({ options: { seed: text, seconds: text, count: text, dist: text, 'keep-going': { type: 'boolean' } } })
    const toLimit = (name: 'seconds' | 'count') => {
      const limit = Number(values[name] ?? Number.POSITIVE_INFINITY)
      if (limit > 0) return limit
      throw new Error(`--${name} must be a positive number, got ${values[name]}`)
    }
    const hasLimit = (values.seconds ?? values.count) !== undefined
    return {
      firstSeed: parseSeed(values.seed),
      isReplay: values.seed !== undefined && !hasLimit,
      seconds: hasLimit ? toLimit('seconds') : DEFAULT_SECONDS,
      count: toLimit('count'),
      keepsGoing: values['keep-going'] === true,
      dist: values.dist ?? 'dist',
    }
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`)
    return process.exit(2)
  }
}

function describe({ invariant, message }: Violation): string {
  return `VIOLATION of "${invariant}": ${message}`
}

/** Prints the trace of one seed. Resolves to whether it passed. */
async function replay(halocksmith: Package, seed: number): Promise<boolean> {
  const simulation = new Simulation(halocksmith, seed, true)
  const violations = await simulation.run()
  const { trace, digest, nowMs } = simulation.world
  const lines = [...trace, ...violations.map((one) => ({ atMs: Math.min(one.atMs, nowMs), source: '', text: describe(one) }))]
  console.log(JSON.stringify(simulation.scenario))
  for (const { atMs, source, text } of lines.sort((a, b) => a.atMs - b.atMs))
    console.log(`${atMs.toFixed(2).padStart(10)} ${source.padEnd(3)} ${text}`)
  console.log(`Seed ${seed}: ${violations.length} violations, digest ${digest}`)
  return violations.length === 0
}

/** Runs consecutive seeds. Resolves to whether all passed. */
async function search(halocksmith: Package, { firstSeed, seconds, count, keepsGoing }: ReturnType<typeof readOptions>): Promise<boolean> {
  const endMs = performance.now() + seconds * 1_000
  let [seedCount, failedCount, holdCount, simulatedMs] = [0, 0, 0, 0]
  // Capturing them takes much of the time. A replay has them.
  Error.stackTraceLimit = 0
  do {
    const seed = firstSeed + seedCount
    const simulation = new Simulation(halocksmith, seed)
    const problems = (await simulation.run()).map(describe)
    if (++seedCount % REPLAY_INTERVAL === 0) {
      const again = new Simulation(halocksmith, seed, true)
      await again.run()
      if (again.world.digest !== simulation.world.digest) problems.push('the replay took another course')
    }
    holdCount += simulation.history.holds.length
    simulatedMs += simulation.world.nowMs
    for (const problem of problems) console.log(`Seed ${seed} (${simulation.scenario.database}): ${problem}`)
    if (problems.length > 0 && ++failedCount === 1) console.log(`To see its trace: npm run simulate -- --seed ${seed}`)
  } while (seedCount < count && performance.now() < endMs && (keepsGoing || failedCount === 0))
  const totals = `${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${holdCount} holders`
  console.log(`${seedCount} seeds from ${firstSeed}: ${totals}, ${failedCount} seeds with a violation`)
  return failedCount === 0
}

const options = readOptions()
const halocksmith = loadPackage(options.dist)
process.exitCode = (await (options.isReplay ? replay(halocksmith, options.firstSeed) : search(halocksmith, options))) ? 0 : 1
