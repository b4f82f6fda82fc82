// @ts-check
/** Measures this build beside a baseline, such as the last release, with a client of each Redis library. */
import { getHalocksmith } from '../contenders/index.mjs'
import { runConcurrentCycles } from '../harness/concurrent-cycles.mjs'
import { contend } from '../harness/contention.mjs'
import { compareUnderContention } from '../harness/contention-rounds.mjs'
import { BASELINE, entryPoint } from '../harness/packages.mjs'
import { connectRedisClient, REDIS_LIBRARIES } from '../harness/redis-clients.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { compareSequentialCycles, createSliceMeasure } from '../harness/sequential-cycles.mjs'
import { stopAll } from '../harness/workers.mjs'
import * as contention from './contention.mjs'
import * as oneCaller from './one-caller.mjs'
import { compareThroughput, IN_FLIGHT } from './throughput.mjs'

/**
 * @typedef {import('../main.mjs').Bench} Bench
 * @typedef {import('../harness/workers.mjs').Worker} Worker
 * @typedef {import('../harness/table.mjs').Table} Table
 * @typedef {import('../contenders/index.mjs').Contender & { library: string, entryUrl: string }} Build
 * @typedef {{ current: number, baseline: number, ratio: number }} Result
 */

export const stores = ['redis']

/** The locksmith gets a `url` instead of a client. */
const BUILT_IN = 'built-in client'

/** The loads are those of the workloads with these names. The rounds are shorter, because each library repeats them. */
const PARAMS = {
  full: {
    latency: { rounds: 5, cycles: 400, warmUpMs: 500, names: 1 },
    throughput: { rounds: 5, roundMs: 150, warmUpMs: 500, rewarmMs: 30 },
    contention: { ...contention.PARAMS.full, rounds: 3, roundMs: 400, warmUpMs: 300 },
    oneCaller: { ...oneCaller.PARAMS.full, rounds: 3, roundMs: 500, warmUpMs: 100 },
  },
  tiny: {
    latency: { rounds: 1, cycles: 10, warmUpMs: 0, names: 1 },
    throughput: { rounds: 1, roundMs: 20, warmUpMs: 0, rewarmMs: 0 },
    contention: contention.PARAMS.tiny,
    oneCaller: oneCaller.PARAMS.tiny,
  },
}

/** @param {Bench} bench */
export async function run(bench) {
  const libraries = [BUILT_IN, ...REDIS_LIBRARIES]
  /** @type {Record<string, Result>[]} */
  const results = []
  for (const library of libraries) results.push(await measureLibrary(bench, library))

  /** @type {(title: string, field: keyof Result) => Table} */
  const toTable = (title, field) => ({
    title,
    columns: ['', ...Object.keys(results[0] ?? {})],
    rows: results.map((measures, i) => [libraries[i] ?? '', ...Object.values(measures).map((result) => result[field])]),
  })
  return [
    toTable(`This build ÷ ${BASELINE.title}. This build is faster if a time is below 1, or a rate above 1.`, 'ratio'),
    toTable('This build.', 'current'),
    toTable(`The baseline: ${BASELINE.title}.`, 'baseline'),
  ]
}

/**
 * @param {Bench} bench
 * @param {string} library
 * @returns {Promise<Record<string, Result>>} by heading
 */
async function measureLibrary(bench, library) {
  const params = PARAMS[bench.scale]
  const common = { ...getHalocksmith(bench), library }
  /** @type {Build[]} */
  const builds = [
    { ...common, id: `${library}, current`, entryUrl: entryPoint('.') },
    { ...common, id: `${library}, baseline`, entryUrl: BASELINE.entryUrl },
  ]

  // Starting the processes takes longer than most measurements, so all of them use the same processes.
  const processes = Math.max(params.contention.processes, params.oneCaller.processes)
  const groups = await Promise.all(builds.map((build) => bench.startWorkers(new Array(processes).fill(build))))
  const getGroup = (/** @type {object} */ build) => /** @type {Worker[]} */ (groups[builds.indexOf(/** @type {Build} */ (build))])
  /** @type {Bench} */
  const shared = { ...bench, contenders: builds, startWorkers: async (setups) => getGroup(setups[0] ?? {}).slice(0, setups.length) }
  const oneOfEach = groups.flatMap((group) => group.slice(0, 1))

  const firstLocksMs = await interleave(processes, groups, async (group, round) => group[round]?.call('takeFirstLock'))
  const firstLock = compare('', builds, firstLocksMs, { ms: (ms) => ms })
  const contended = await compareUnderContention(shared, params.contention)
  const handedOver = await compareUnderContention(shared, params.oneCaller)
  const latency = await compareSequentialCycles(shared, oneOfEach, '', params.latency)
  const throughput = await compareThroughput(shared, oneOfEach, params.throughput)
  await stopAll(groups.flat())

  return {
    'first lock ms': readResult(firstLock, 'ms'),
    'lone cycle µs': readResult(latency, 'p50 µs'),
    '`contention` cycles/s': readResult(contended, 'cycles/s'),
    '`one-caller` cycles/s': readResult(handedOver, 'cycles/s'),
    '`one-caller` gap ms': readResult(handedOver, 'mean gap ms'),
    '`throughput` cycles/s': readResult(throughput, 'cycles/s'),
  }
}

/**
 * @param {Table} table a result of `compare()` for the two builds
 * @param {string} heading
 * @returns {Result}
 */
function readResult({ columns, rows }, heading) {
  const index = columns.indexOf(heading)
  const [current, baseline] = [Number(rows[0]?.[index]), Number(rows[1]?.[index])]
  // Only the first measure has a median of the per-round ratios.
  return { current, baseline, ratio: index === 1 ? Number(rows[1]?.at(-1)) : current / baseline }
}

/** @param {Build} build */
export async function createWorker({ id, url, library, entryUrl }) {
  /** @type {typeof import('../../src/index.js')} */
  const { createLocksmith } = await import(entryUrl)
  const options = library === BUILT_IN ? { url } : { client: await connectRedisClient(library, url) }
  /** Created by `takeFirstLock`, which is called first. @type {import('../../src/index.js').Locksmith} */
  let locksmith
  /** @type {import('../contenders/index.mjs').Locker} */
  const locker = { acquire: (name) => locksmith.acquire(name), close: () => locksmith.close() }

  return {
    /** Returns the time from `createLocksmith()` to the grant. */
    async takeFirstLock() {
      const startedMs = performance.now()
      locksmith = createLocksmith(options)
      const lock = await locksmith.acquire(`first ${id}`)
      const elapsedMs = performance.now() - startedMs
      await lock.release()
      return elapsedMs
    },
    measure: createSliceMeasure(locker, id),
    contend: (/** @type {import('../harness/contention.mjs').Contention} */ load) => contend(locker, load),
    runConcurrentCycles: (/** @type {number} */ durationMs) => runConcurrentCycles(locker, id, IN_FLIGHT, durationMs),
    close: locker.close,
  }
}
