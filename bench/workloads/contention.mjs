// @ts-check
/** Many processes contend for one lock, and each holds it briefly. */
import { getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { compareUnderContention } from '../harness/contention-rounds.mjs'

export { createWorker } from '../harness/contention-rounds.mjs'

export const baseline = 'contender'

export const PARAMS = {
  full: { processes: 8, claims: 4, workMs: 1, rounds: 5, roundMs: 1_000, warmUpMs: 500 },
  tiny: { processes: 2, claims: 2, workMs: 1, rounds: 1, roundMs: 100, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const short = await withEmptyStore(bench, getHalocksmith(bench))
  const contenders = [...bench.contenders, { ...short, title: 'halocksmith, `handOverMs: 5`', factory: 'connectWithShortHandoff' }]
  return [await compareUnderContention({ ...bench, contenders }, PARAMS[bench.scale])]
}
