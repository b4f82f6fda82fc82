// @ts-check
/** Measures many locksmiths that start together on one lock. Each opens the store, as a process would; few machines can run 1,000 processes. */
import { setTimeout as delay } from 'node:timers/promises'
import { countCycles, withQueueWorkers } from '../harness/queue-cycles.mjs'
import { callAll } from '../harness/workers.mjs'

export { createWorker } from '../harness/queue-cycles.mjs'

export const stores = ['sqlite']

const TIMEOUT_MS = 25_000
const PARAMS = {
  full: { processes: 4, claims: 1_000, windowMs: 20_000 },
  tiny: { processes: 2, claims: 4, windowMs: 500 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, claims, windowMs } = PARAMS[bench.scale]
  const rate = await withQueueWorkers(bench, { processes, claims, sharesLocksmith: false, timeoutMs: TIMEOUT_MS }, async (workers) => {
    const { cycles, elapsedMs } = await countCycles(workers, () => Promise.all([callAll(workers, 'startClaims'), delay(windowMs)]))
    return (cycles / elapsedMs) * 1_000
  })
  const title = `Locksmiths in ${processes} processes on one name, for ${windowMs / 1_000} s, including the time to open the store.`
  return [{ title, columns: ['locksmiths', 'handoffs/s'], rows: [[claims, rate ?? Number.NaN]] }]
}
