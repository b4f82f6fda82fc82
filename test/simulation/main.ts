/** `npm run simulate`: see README.md. */

import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { parseSeed } from '../support/util/random.mjs'
import { describeViolation } from './invariants/index.js'
import { addCounts, type Counts } from './invariants/tally.js'
import { type Job, startChildJob, startLocalJob } from './jobs.js'
import { LuaHost } from './redis/lua-host.js'
import { STORES, WORKLOADS } from './scenario.js'
import { addRareSeeds, RARE_SEED_COUNT, selectSeeds } from './seeds.js'
import { findExcessiveShares, formatShares } from './shares.js'
import { Simulation } from './simulation.js'
import { loadPackage } from './world/package.js'

const USAGE =
  'Usage: npm run simulate -- [--seed N] [--seconds N] [--count N] [--stores A,B] [--workloads A,B] [--jobs N] [--keep-going] [--check-shares] [--dist DIRECTORY]'
const DEFAULT_SECONDS = 60
/** One in this many seeds runs again with a trace, to check that a replay takes the same course. */
const REPLAY_INTERVAL = 200

function readOptions() {
  try {
    const text = { type: 'string' } as const
    const { values } = parseArgs({
      options: {
        seed: text,
        seconds: text,
        count: text,
        stores: text,
        workloads: text,
        jobs: text,
        dist: text,
        'keep-going': { type: 'boolean' },
        'check-shares': { type: 'boolean' },
      },
    })
    const toLimit = (name: 'seconds' | 'count') => {
      const limit = Number(values[name] ?? Number.POSITIVE_INFINITY)
      if (limit > 0) return limit
      throw new Error(`--${name} must be a positive number, got ${values[name]}`)
    }
    const toList = (name: 'stores' | 'workloads', known: readonly string[]) => {
      const list = values[name]?.split(',')
      if (list?.some((item) => !known.includes(item))) throw new Error(`--${name} must list some of ${known}, got ${values[name]}`)
      return list
    }
    const jobCount = Number(values.jobs ?? availableParallelism())
    if (!Number.isInteger(jobCount) || jobCount < 1) throw new Error(`--jobs must be a positive integer, got ${values.jobs}`)
    const hasLimit = (values.seconds ?? values.count) !== undefined
    return {
      firstSeed: parseSeed(values.seed),
      isReplay: values.seed !== undefined && !hasLimit,
      seconds: hasLimit ? toLimit('seconds') : DEFAULT_SECONDS,
      count: toLimit('count'),
      filter: { stores: toList('stores', STORES), workloads: toList('workloads', Object.keys(WORKLOADS)) },
      jobCount,
      keepsGoing: values['keep-going'] === true,
      checksShares: values['check-shares'] === true,
      dist: values.dist ?? 'dist',
    }
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`)
    return process.exit(2)
  }
}

type Options = ReturnType<typeof readOptions>

/** Prints the trace of one seed. Resolves to whether it passed. */
async function replay({ firstSeed: seed, dist }: Options): Promise<boolean> {
  const halocksmith = loadPackage(dist)
  const luaHost = await LuaHost.start()
  const simulation = new Simulation(seed, true)
  const violations = await simulation.run(halocksmith, luaHost).finally(luaHost.stop)
  const { trace, digest, nowMs } = simulation.world
  const lines = [...trace, ...violations.map((one) => ({ atMs: Math.min(one.atMs, nowMs), source: '', text: describeViolation(one) }))]
  console.log(JSON.stringify(simulation.scenario))
  for (const { atMs, source, text } of lines.sort((a, b) => a.atMs - b.atMs))
    console.log(`${atMs.toFixed(2).padStart(10)} ${source.padEnd(3)} ${text}`)
  console.log(`Seed ${seed}: ${violations.length} violations, digest ${digest}`)
  return violations.length === 0
}

/** Runs consecutive seeds. Resolves to whether all passed. */
async function search({ firstSeed, seconds, count, filter, jobCount, keepsGoing, checksShares, dist }: Options): Promise<boolean> {
  const jobs = [await startLocalJob(dist), ...Array.from({ length: Math.min(jobCount, count) - 1 }, () => startChildJob(dist))]
  const endMs = performance.now() + seconds * 1_000
  const seeds = checksShares ? addRareSeeds(firstSeed, count, filter) : selectSeeds(firstSeed, filter)
  const maxCount = checksShares ? count + RARE_SEED_COUNT : count
  const counts: Counts = {}
  let [seedCount, failedCount, holdCount, limitedCount, simulatedMs] = [0, 0, 0, 0, 0]
  // A job that leaves the loop closes the generator, which ends the loops of the others.
  const work = async (job: Job) => {
    for (const seed of seeds) {
      if (seedCount >= maxCount || performance.now() > endMs || (failedCount > 0 && !keepsGoing)) break
      const outcome = await job.run({ seed, isRepeated: ++seedCount % REPLAY_INTERVAL === 0 })
      addCounts(counts, outcome.counts)
      holdCount += outcome.holdCount
      limitedCount += outcome.limitedCount
      simulatedMs += outcome.simulatedMs
      for (const problem of outcome.problems) console.log(problem)
      if (outcome.problems.length > 0 && ++failedCount === 1) console.log(`To see its trace: npm run simulate -- --seed ${seed}`)
    }
  }
  // A seed that is still running would catch the error of another job as its own crash.
  const results = await Promise.allSettled(jobs.map((job) => work(job).finally(job.stop)))
  for (const result of results) if (result.status === 'rejected') throw result.reason
  console.log(formatShares(counts))
  const totals = `${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${holdCount} holders, ${limitedCount} limited calls`
  console.log(`${seedCount} seeds from ${firstSeed}: ${totals}, ${failedCount} seeds with a violation`)
  const excesses = checksShares && failedCount === 0 ? findExcessiveShares(counts) : []
  for (const excess of excesses) console.log(excess)
  return failedCount + excesses.length === 0
}

const options = readOptions()
process.exitCode = (await (options.isReplay ? replay : search)(options)) ? 0 : 1
