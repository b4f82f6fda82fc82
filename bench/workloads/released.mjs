// @ts-check
/** Whether an uncontended cycle costs the client more than it did in the first released version. */
import { contenders } from '../contenders/index.mjs'
import { measuredOnly } from '../harness/compare.mjs'
import { compareLoneCycles } from '../harness/lone-cycles.mjs'
import { mediansOf } from '../harness/stats.mjs'

export { makeWorker } from '../harness/one-by-one.mjs'

export const name = 'released'
export const title = 'Uncontended cycle, beside the first released version'

const CONTENDERS = ['halocksmith-ioredis', 'halocksmith-released']
const LIMIT = 1
/** Several processes for each version: two that run the same code differ by some percent, as V8 optimises each in its own way. */
const EFFORT = {
  full: { processes: 5, rounds: 7, cycles: 2_000, warmUpMs: 4_000 },
  quick: { processes: 1, rounds: 3, cycles: 400, warmUpMs: 300 },
  tiny: { processes: 1, rounds: 1, cycles: 20, warmUpMs: 20 },
}

/** @param {import('./index.mjs').Bench} bench */
export async function run(bench) {
  const { processes, ...effort } = EFFORT[bench.effort]
  const { present, notes } = await contenders(CONTENDERS)
  const { all, notes: more } = await compareLoneCycles(bench, Array.from({ length: processes }, () => present).flat(), effort)
  const versions = present.map((one) => {
    const own = all.filter(({ id }) => id === one.id)
    return { ...one, ...mediansOf(own, ['p50Us', 'clientCpuUs', 'serverCpuUs']) }
  })
  const [now, first] = versions
  const measured = now && first ? now.clientCpuUs / first.clientCpuUs : Number.NaN
  return {
    tables: [
      {
        title: `Client and server on one core; the median of ${processes} processes each.`,
        columns: ['', 'p50 µs', 'client CPU µs', 'server CPU µs'],
        rows: versions.map((one) => [one.title, one.p50Us, one.clientCpuUs, one.serverCpuUs]),
      },
    ],
    figures: measuredOnly([{ what: 'uncontended cycle on ioredis, client CPU against `da99270`', measured, limit: LIMIT, unit: '×' }]),
    notes: [...notes, ...more],
    numbers: { contenders: all },
  }
}
