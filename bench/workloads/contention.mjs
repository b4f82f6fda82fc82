// @ts-check
/** Many processes want the same name, and hold it for a moment. */
import { compareCrews } from '../harness/crew.mjs'

export { makeWorker } from '../harness/crew.mjs'

const EFFORT = {
  full: { processes: 8, claims: 4, rounds: 5, roundMs: 1_000, warmUpMs: 500 },
  tiny: { processes: 2, claims: 2, rounds: 1, roundMs: 100, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  return [await compareCrews(bench, { ...EFFORT[bench.effort], workMs: 1 })]
}
