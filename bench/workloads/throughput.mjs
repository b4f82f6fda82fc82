// @ts-check
/** Measures the throughput of one process with many concurrent cycles, each on its own lock name. */
import { connect } from '../contenders/index.mjs'
import { runConcurrentCycles } from '../harness/concurrent-cycles.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { percentile } from '../harness/stats.mjs'
import { metered } from '../harness/stores.mjs'

export const baseline = 'contender'

export const IN_FLIGHT = 256
/** A process is slow right after being idle, so each round starts with `rewarmMs` of unmeasured cycles. */
const PARAMS = {
  full: { rounds: 7, roundMs: 300, warmUpMs: 1_000, rewarmMs: 30 },
  tiny: { rounds: 1, roundMs: 20, warmUpMs: 0, rewarmMs: 0 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  return [await compareThroughput(bench, await bench.startWorkers(bench.contenders), PARAMS[bench.scale])]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {readonly import('../harness/workers.mjs').Worker[]} workers one for each contender
 * @param {typeof PARAMS.full} params
 */
export async function compareThroughput({ store, contenders }, workers, { rounds, roundMs, warmUpMs, rewarmMs }) {
  const runners = []
  for (const worker of workers) {
    await worker.call('runConcurrentCycles', warmUpMs)
    runners.push({ worker, meter: await store.meter(() => worker.call('runConcurrentCycles', 1)) })
  }
  const results = await interleave(rounds, runners, async ({ worker, meter }) => {
    await worker.call('runConcurrentCycles', rewarmMs)
    return metered(meter, () => worker.call('runConcurrentCycles', roundMs))
  })
  return compare(`${IN_FLIGHT} in flight.`, contenders, results, {
    'cycles/s': ({ cycles, elapsedMs }) => (cycles / elapsedMs) * 1_000,
    'p50 ms': ({ durationsMs }) => percentile(durationsMs, 0.5),
    'client CPU µs': ({ cycles, clientCpuMs }) => (clientCpuMs / cycles) * 1_000,
    'requests/cycle': ({ cycles, requests }) => requests / cycles,
    'server µs': ({ cycles, executingUs }) => executingUs / cycles,
  })
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  return {
    runConcurrentCycles: (/** @type {number} */ durationMs) => runConcurrentCycles(locker, contender.id, IN_FLIGHT, durationMs),
    close: () => locker.close(),
  }
}
