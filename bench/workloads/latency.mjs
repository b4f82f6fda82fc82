// @ts-check
/** Measures the latency of an uncontended acquire and release. */

import { pinToOneCore } from '../harness/cpu-affinity.mjs'
import { compareSequentialCycles } from '../harness/sequential-cycles.mjs'
import { stopAll } from '../harness/workers.mjs'

export { createWorker } from '../harness/sequential-cycles.mjs'

export const baseline = 'contender'

export const PARAMS = {
  full: { rounds: 5, cycles: 500, warmUpMs: 1_500 },
  tiny: { rounds: 1, cycles: 10, warmUpMs: 0 },
}
/** In PostgreSQL, a new name takes a larger statement than a known one. New names come last, so that no earlier variant has used them. */
const VARIANTS = { 'One name.': 1, '50 names, round-robin.': 50, 'A new name each time.': Number.POSITIVE_INFINITY }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const params = PARAMS[bench.scale]
  const tables = []
  const workers = await bench.startWorkers(bench.contenders)
  for (const [title, names] of Object.entries(VARIANTS))
    tables.push(await compareSequentialCycles(bench, workers, title, { ...params, names }))
  await stopAll(workers)

  // Pin the server first, because the processes that PostgreSQL forks for new connections inherit its CPU affinity.
  await pinToOneCore(bench.store.pids)
  const pinned = await bench.startWorkers(bench.contenders)
  const title = `50 names, round-robin. ${await pinToOneCore(pinned.map(({ pid }) => pid))}`
  return [...tables, await compareSequentialCycles(bench, pinned, title, { ...params, names: 50 })]
}
