// @ts-check
/** Processes with one caller each contend for one lock, so every handoff goes through the store. */
import { compareUnderContention } from '../harness/contention-rounds.mjs'

export { createWorker } from '../harness/contention-rounds.mjs'

export const baseline = 'contender'

/** With a constant duration of work, a waiter that polls could predict each release. */
const LOAD = { claims: 1, workMs: 5, maxWorkMs: 20 }
export const PARAMS = {
  full: { ...LOAD, processes: 8, rounds: 3, roundMs: 2_000, warmUpMs: 1_000 },
  tiny: { ...LOAD, processes: 2, rounds: 1, roundMs: 100, warmUpMs: 20 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  return [await compareUnderContention(bench, PARAMS[bench.scale])]
}
