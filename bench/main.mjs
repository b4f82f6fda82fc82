// @ts-check
// Measures the built package and other libraries, and prints Markdown tables. See README.md.

import { parseArgs } from 'node:util'
import { installPackages } from '../scripts/nested-packages.mjs'
import { createBaseline, getContenders } from './contenders/index.mjs'
import { BASELINE, BENCH_DIR, describeMachine } from './harness/packages.mjs'
import { isInstalled, STORES, startStore } from './harness/stores.mjs'
import { formatTable } from './harness/table.mjs'
import { stopAll, Worker } from './harness/workers.mjs'

/**
 * @typedef {object} Bench the context that is passed to a workload
 * @property {import('./harness/stores.mjs').Store} store empty, and used by this workload only
 * @property {'full' | 'tiny'} scale `tiny` is a smoke test
 * @property {{ jobCounts: number[] | undefined, limitMs: number | undefined }} overrides from the command line, for `overload`
 * @property {readonly import('./contenders/index.mjs').Contender[]} contenders for this store; halocksmith is first
 * @property {(setups: readonly object[], workload?: string) => Promise<Worker[]>} startWorkers starts one worker per setup, by default of
 *   this workload; all are stopped after the workload
 */

/**
 * @typedef {object} Workload the exports of a file in `workloads/`. Its `createWorker` is called by `harness/worker.mjs`
 * @property {(bench: Bench) => Promise<import('./harness/table.mjs').Table[]>} run
 * @property {readonly string[]} [stores] default: all
 * @property {'contender' | 'repeat'} [baseline] how the build in `BENCH_BASELINE` is measured: beside the other contenders, or in a second pass
 */

const WORKLOADS = [
  'latency',
  'network',
  'occasional',
  'throughput',
  'one-process',
  'contention',
  'one-caller',
  'handoff',
  'v2-api',
  'clients',
  'cpu',
  'idle-waiters',
  'queue',
  'crowd',
  'statements',
  'killed',
  'rate-limit',
  'capacity',
  'growth',
  'overload',
  'renewals',
  'polling',
  'guarded',
  'startup',
  'first-lock',
  'lockfile',
  'round-trips',
  'dashboard',
  'bundle',
]
const USAGE = `node bench/main.mjs [--only <workload>,…] [--store <store>,…] [--tiny] [--no-fsync] [--profile <dir>]
options of overload: [--jobs <count>,…] [--limit-seconds <seconds>]
workloads: ${WORKLOADS.join(', ')}
stores: ${STORES.join(', ')}`

const options = readOptions()
if (!options.tiny) installPackages(BENCH_DIR, console.error)
console.log(describeMachine())
for (const name of options.workloads) {
  /** @type {Workload} */
  const workload = await import(`./workloads/${name}.mjs`)
  for (const store of options.stores.filter((store) => workload.stores?.includes(store) ?? true)) {
    await run(name, workload, store)
    if (workload.baseline === 'repeat' && BASELINE.dir !== undefined) await run(name, workload, store, BASELINE.dir)
  }
}

/**
 * @param {string} name
 * @param {Workload} workload
 * @param {string} storeName
 * @param {string} [packageDir] the build that all processes load instead of the measured one
 */
async function run(name, workload, storeName, packageDir) {
  if (!isInstalled(storeName)) return console.log(`\nNot installed: the server for ${name} on ${storeName}.`)
  const store = await startStore(storeName, { fsync: !options['no-fsync'] })
  const profileOptions = options.profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${options.profile}`]
  // Several workloads keep requests waiting on purpose, and one uses a pooler that does not deliver notifications.
  const nodeOptions = ['--disable-warning=HALOCKSMITH_WAITING', '--disable-warning=HALOCKSMITH_NO_WAKE_UP', ...profileOptions]
  /** @type {Worker[]} */
  const started = []
  /** @type {Bench['startWorkers']} */
  const startWorkers = async (setups, workload = name) => {
    const workers = setups.map((setup) => new Worker(nodeOptions, /** @type {{ packageDir?: string }} */ (setup).packageDir ?? packageDir))
    started.push(...workers)
    await Promise.all(workers.map((worker, i) => worker.call('start', { workload, setup: setups[i] })))
    return workers
  }
  try {
    console.log(`\n## ${name} on ${storeName} (${store.version})${packageDir === undefined ? '' : `, with ${BASELINE.title}`}`)
    const { contenders, missing } = await getContenders(store)
    // A tiny run starts every contender in one workload only.
    if (options.tiny && name !== 'latency') contenders.splice(2)
    if (workload.baseline === 'contender' && BASELINE.dir !== undefined) contenders.splice(1, 0, await createBaseline(store))
    const scale = options.tiny ? 'tiny' : 'full'
    const tables = await workload.run({ store, contenders, startWorkers, scale, overrides: options.overrides })
    for (const table of tables) console.log(`\n${formatTable(table)}`)
    if (missing.length > 0) console.log(`\nNot installed: ${missing.join('; ')}.`)
  } finally {
    await stopAll(started)
    await store.stop()
  }
}

function readOptions() {
  const [stringOption, booleanOption] = /** @type {const} */ ([{ type: 'string' }, { type: 'boolean' }])
  try {
    const { values } = parseArgs({
      options: {
        only: stringOption,
        store: stringOption,
        profile: stringOption,
        tiny: booleanOption,
        'no-fsync': booleanOption,
        jobs: stringOption,
        'limit-seconds': stringOption,
      },
    })
    const jobCounts = values.jobs?.split(',').map(parseCount)
    const limitSeconds = values['limit-seconds']
    const limitMs = limitSeconds === undefined ? undefined : parseCount(limitSeconds) * 1_000
    return {
      ...values,
      overrides: { jobCounts, limitMs },
      workloads: parseList(values.only, WORKLOADS),
      stores: parseList(values.store, STORES),
    }
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message}\n${USAGE}`)
    return process.exit(2)
  }
}

/**
 * @param {string | undefined} list comma-separated; default: all
 * @param {readonly string[]} allowed
 */
function parseList(list, allowed) {
  const names = list?.split(',') ?? allowed
  for (const name of names) if (!allowed.includes(name)) throw new Error(`Unknown name: ${name}`)
  return names
}

/** @param {string} text */
function parseCount(text) {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`Not a positive integer: ${text}`)
  return Number(text)
}
