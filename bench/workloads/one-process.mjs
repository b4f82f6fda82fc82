// @ts-check
/** Many claims of one process want the same name, as the requests of one server do, and release it at once. */
import { compareCrews } from '../harness/crew.mjs'

export { makeWorker } from '../harness/crew.mjs'

const EFFORT = {
  full: { claims: 128, rounds: 3, roundMs: 1_500, warmUpMs: 500 },
  tiny: { claims: 2, rounds: 1, roundMs: 100, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  return [await compareCrews(bench, { ...EFFORT[bench.effort], processes: 1, workMs: 0 })]
}
