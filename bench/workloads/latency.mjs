// @ts-check
/** How long one acquire and release takes when nobody else wants the name. */
import { compareLoneCycles } from '../harness/lone-cycles.mjs'
import { keepOnOneCore } from '../harness/one-core.mjs'
import { stopAll } from '../harness/workers.mjs'

export { makeWorker } from '../harness/lone-cycles.mjs'

const EFFORT = {
  full: { rounds: 5, cycles: 500, warmUpMs: 1_500 },
  tiny: { rounds: 1, cycles: 10, warmUpMs: 0 },
}
/** In PostgreSQL, a new name takes one more statement than a known one. New names come last, so that no earlier variant has used them. */
const VARIANTS = { 'One name.': 1, '50 names in turn.': 50, 'A new name each time.': Number.POSITIVE_INFINITY }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const effort = EFFORT[bench.effort]
  const tables = []
  const workers = await bench.startWorkers(bench.contenders)
  for (const [title, names] of Object.entries(VARIANTS)) tables.push(await compareLoneCycles(bench, workers, title, { ...effort, names }))
  await stopAll(workers)

  // The server first: the processes that PostgreSQL starts for new connections inherit its core.
  await keepOnOneCore(bench.store.pids)
  const pinned = await bench.startWorkers(bench.contenders)
  const title = `50 names in turn. ${await keepOnOneCore(pinned.map(({ pid }) => pid))}`
  return [...tables, await compareLoneCycles(bench, pinned, title, { ...effort, names: 50 })]
}
