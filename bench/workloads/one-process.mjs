// @ts-check
/** Many claims in one process contend for one lock, like the requests of a web server, and release it immediately. */
import { compareUnderContention } from '../harness/contention-rounds.mjs'

export { createWorker } from '../harness/contention-rounds.mjs'

const PARAMS = {
  full: { claims: 128, rounds: 3, roundMs: 1_500, warmUpMs: 500 },
  tiny: { claims: 2, rounds: 1, roundMs: 100, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  return [await compareUnderContention(bench, { ...PARAMS[bench.scale], processes: 1, workMs: 0 })]
}
