// @ts-check
/** Counts the statements per cycle when many locksmiths, each with its own connections, compete for one lock. */
import { setTimeout as delay } from 'node:timers/promises'
import { countCycles, fillQueue, withQueueWorkers } from '../harness/queue-cycles.mjs'
import { metered } from '../harness/stores.mjs'

export { createWorker } from '../harness/queue-cycles.mjs'

export const stores = ['postgres']

const TIMEOUT_MS = 45_000
const PARAMS = {
  // The window is long enough to include the waiters' heartbeats.
  full: { processes: 4, claims: 100, warmUpMs: 1_000, windowMs: 10_000 },
  tiny: { processes: 2, claims: 4, warmUpMs: 0, windowMs: 500 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, claims, warmUpMs, windowMs } = PARAMS[bench.scale]
  const cells = await withQueueWorkers(bench, { processes, claims, sharesLocksmith: false, timeoutMs: TIMEOUT_MS }, async (workers) => {
    const meter = await bench.store.meter(() => fillQueue(workers, claims, warmUpMs))
    const { cycles, elapsedMs, requests } = await metered(meter, () => countCycles(workers, () => delay(windowMs)))
    return [requests / cycles, (cycles / elapsedMs) * 1_000]
  })
  const title = `A steady queue of locksmiths in ${processes} processes on one name.`
  return [{ title, columns: ['locksmiths', 'statements/cycle', 'cycles/s'], rows: [[claims, ...(cells ?? [Number.NaN, Number.NaN])]] }]
}
