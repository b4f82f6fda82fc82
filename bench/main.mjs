// @ts-check
// Measures the built package and other libraries, and prints Markdown tables. See README.md.

import { parseArgs } from 'node:util'
import { installPackages } from '../scripts/own-packages.mjs'
import { contendersOn } from './contenders/index.mjs'
import { BENCH_FOLDER, describeMachine } from './harness/packages.mjs'
import { STORES, startStore } from './harness/stores.mjs'
import { markdown } from './harness/table.mjs'
import { stopAll, Worker } from './harness/workers.mjs'

/**
 * @typedef {object} Bench what a workload is given
 * @property {import('./harness/stores.mjs').Store} store empty, and used by this workload only
 * @property {'full' | 'tiny'} effort `tiny` only shows that the workload runs
 * @property {readonly import('./contenders/index.mjs').Contender[]} contenders on this store; halocksmith is the first
 * @property {(setups: readonly object[]) => Promise<Worker[]>} startWorkers one for each setup; they end with the workload at the latest
 */

/**
 * @typedef {object} Workload the exports of a file in `workloads/`. Its `makeWorker` is called by `harness/worker.mjs`
 * @property {(bench: Bench) => Promise<import('./harness/table.mjs').Table[]>} run
 * @property {readonly string[]} [stores] default: all
 */

const WORKLOADS = [
  'latency',
  'network',
  'throughput',
  'one-process',
  'contention',
  'handoff',
  'idle-waiters',
  'queue',
  'killed',
  'capacity',
  'startup',
  'dashboard',
]
const USAGE = `node bench/main.mjs [--only <workload>,…] [--store <store>,…] [--tiny] [--no-fsync] [--profile <folder>]
workloads: ${WORKLOADS.join(', ')}
stores: ${STORES.join(', ')}`

const options = readOptions()
if (!options.tiny) installPackages(BENCH_FOLDER, console.error)
console.log(describeMachine())
for (const name of options.workloads) {
  /** @type {Workload} */
  const workload = await import(`./workloads/${name}.mjs`)
  for (const store of options.stores) if (workload.stores?.includes(store) ?? true) await run(name, workload, store)
}

/**
 * @param {string} name
 * @param {Workload} workload
 * @param {string} storeName
 */
async function run(name, workload, storeName) {
  const store = await startStore(storeName, { fsync: !options['no-fsync'] })
  const nodeOptions = options.profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${options.profile}`]
  /** @type {Worker[]} */
  const started = []
  /** @type {Bench['startWorkers']} */
  const startWorkers = async (setups) => {
    const workers = setups.map(() => new Worker(nodeOptions))
    started.push(...workers)
    await Promise.all(workers.map((worker, i) => worker.call('start', { workload: name, setup: setups[i] })))
    return workers
  }
  try {
    console.log(`\n## ${name} on ${storeName} (${store.version})`)
    const { contenders, missing } = await contendersOn(store)
    // A tiny run starts every contender in one workload only.
    if (options.tiny && name !== 'latency') contenders.splice(2)
    const tables = await workload.run({ store, contenders, startWorkers, effort: options.tiny ? 'tiny' : 'full' })
    for (const table of tables) console.log(`\n${markdown(table)}`)
    if (missing.length > 0) console.log(`\nNot installed: ${missing.join('; ')}.`)
  } finally {
    await stopAll(started)
    await store.stop()
  }
}

function readOptions() {
  const [text, flag] = /** @type {const} */ ([{ type: 'string' }, { type: 'boolean' }])
  try {
    const { values } = parseArgs({ options: { only: text, store: text, profile: text, tiny: flag, 'no-fsync': flag } })
    return { ...values, workloads: choose(values.only, WORKLOADS), stores: choose(values.store, STORES) }
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message}\n${USAGE}`)
    return process.exit(2)
  }
}

/**
 * @param {string | undefined} list separated by commas; default: all
 * @param {readonly string[]} known
 */
function choose(list, known) {
  const chosen = list?.split(',') ?? known
  for (const name of chosen) if (!known.includes(name)) throw new Error(`Unknown name: ${name}`)
  return chosen
}
