// @ts-check
/** Collects the main figures of the SQLite and PostgreSQL stores from the other workloads. */
import { compareSequentialCycles } from '../harness/sequential-cycles.mjs'
import { stopAll } from '../harness/workers.mjs'
import { measureCapacity } from './capacity.mjs'
import { run as runThroughput } from './throughput.mjs'

/** @typedef {import('../main.mjs').Bench} Bench */
/** @typedef {import('../harness/table.mjs').Table} Table */

export const stores = ['file', 'postgres']

/** The workloads whose tables are included unchanged. */
const INCLUDED_WORKLOADS = ['first-lock', 'round-trips', 'queue', 'crowd', 'statements']
const PARAMS = {
  full: { latency: { rounds: 5, cycles: 300, warmUpMs: 1_500 } },
  tiny: { latency: { rounds: 1, cycles: 10, warmUpMs: 0 } },
}

/** @param {Bench} bench */
export async function run(bench) {
  const { latency } = PARAMS[bench.scale]
  const isPostgres = bench.store.name === 'postgres'
  /** @type {(title: string, names: number) => Promise<Table>} */
  const measureLatency = (title, names) =>
    runPart(bench, 'latency', async (part) =>
      compareSequentialCycles(part, await part.startWorkers(part.contenders), title, { ...latency, names }),
    )
  const comparisons = [await measureLatency('uncontended cycle, one name', 1)]
  if (isPostgres) comparisons.push(await measureLatency('uncontended cycle, new names', Number.POSITIVE_INFINITY))
  comparisons.push(...(await runPart(bench, 'throughput', runThroughput)))
  const { locks, heldPercent, waiters, waitingPercent } = await runPart(bench, 'capacity', measureCapacity)
  const rows = [
    ...(isPostgres ? [[`${locks} held locks: % of a core`, heldPercent]] : []),
    [`${waiters} idle waiters: % of a core`, waitingPercent],
  ]
  const tables = [mergeComparisons(bench, comparisons), { columns: ['', 'halocksmith'], rows }]
  for (const name of INCLUDED_WORKLOADS) {
    /** @type {import('../main.mjs').Workload} */
    const workload = await import(`./${name}.mjs`)
    if (workload.stores?.includes(bench.store.name) ?? true) tables.push(...(await runPart(bench, name, workload.run)))
  }
  return tables
}

/**
 * Runs a measurement with the workers of another workload, and stops them afterward.
 *
 * @template Result
 * @param {Bench} bench
 * @param {string} workload
 * @param {(part: Bench) => Promise<Result>} measure
 */
async function runPart(bench, workload, measure) {
  /** @type {import('../harness/workers.mjs').Worker[]} */
  const started = []
  /** @type {Bench['startWorkers']} */
  const startWorkers = async (setups) => {
    const workers = await bench.startWorkers(setups, workload)
    started.push(...workers)
    return workers
  }
  const result = await measure({ ...bench, startWorkers })
  await stopAll(started)
  return result
}

/**
 * Turns each table of `compare` into one row, with each contender's first column and its ratio.
 *
 * @param {Bench} bench
 * @param {readonly Table[]} tables
 * @returns {Table}
 */
function mergeComparisons({ contenders }, tables) {
  const titles = contenders.map(({ title }) => title)
  return {
    columns: ['', ...titles, ...titles.slice(1).map((title) => `÷ ${title}`)],
    rows: tables.map(({ title, columns, rows }) => [
      `${title?.replace(/\.$/, '')}: ${columns[1]}`,
      ...rows.flatMap((row) => row.slice(1, 2)),
      ...rows.slice(1).flatMap((row) => row.slice(-1)),
    ]),
  }
}
