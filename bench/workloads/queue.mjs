// @ts-check
/** Measures how handoff time grows with the length of a steady queue. */
import { setTimeout as delay } from 'node:timers/promises'
import { countCycles, fillQueue, withQueueWorkers } from '../harness/queue-cycles.mjs'
import { median } from '../harness/stats.mjs'

export { createWorker } from '../harness/queue-cycles.mjs'

export const baseline = 'repeat'

const TIMEOUT_MS = 30_000
const PARAMS = {
  full: { processes: 4, short: 100, long: 1_000, warmUpMs: 700, rounds: 3, roundMs: 700 },
  tiny: { processes: 2, short: 2, long: 8, warmUpMs: 0, rounds: 1, roundMs: 700 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, short, long } = PARAMS[bench.scale]
  const shortMs = await measureHandoffMs(bench, short)
  const longMs = await measureHandoffMs(bench, long)
  const rows = [
    [short, shortMs, 1],
    [long, longMs, longMs / shortMs],
  ]
  const title = `A steady queue of claims from ${processes} processes.`
  return [{ title, columns: ['queue length', 'ms/handoff', `÷ with ${short}`], rows }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {number} claims
 */
async function measureHandoffMs(bench, claims) {
  const { processes, warmUpMs, rounds, roundMs } = PARAMS[bench.scale]
  const handoffMs = await withQueueWorkers(bench, { processes, claims, sharesLocksmith: true, timeoutMs: TIMEOUT_MS }, async (workers) => {
    await fillQueue(workers, claims, warmUpMs)
    const roundsMs = []
    for (let round = 0; round < rounds; round++) {
      const { cycles, elapsedMs } = await countCycles(workers, () => delay(roundMs))
      roundsMs.push(cycles === 0 ? Number.NaN : elapsedMs / cycles)
    }
    return median(roundsMs)
  })
  return handoffMs ?? Number.NaN
}
