// @ts-check
/** Measures what it costs the v2 API to exclude processes of halocksmith 2: a cycle and a handoff, with and without their key. */
import { getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { compareSequentialCycles } from '../harness/sequential-cycles.mjs'
import { compareHandoffs } from './handoff.mjs'
import { PARAMS } from './latency.mjs'

export { createWorker } from '../harness/sequential-cycles.mjs'

export const stores = ['redis']

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const contenders = [
    await withEmptyStore(bench, { ...getHalocksmith(bench), title: 'v2 API', factory: 'connectV2' }),
    await withEmptyStore(bench, { ...getHalocksmith(bench), title: "v2 API, `protocol: 'queue'`", factory: 'connectV2Queue' }),
  ]
  const v2Bench = { ...bench, contenders }
  const workers = await bench.startWorkers(contenders)
  const cycles = await compareSequentialCycles(v2Bench, workers, '50 names, round-robin.', { ...PARAMS[bench.scale], names: 50 })
  return [cycles, await compareHandoffs(v2Bench)]
}
