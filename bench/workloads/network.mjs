// @ts-check
/** Measures the latency of an uncontended cycle with a simulated network between client and server. */

import { pinToOneCore } from '../harness/cpu-affinity.mjs'
import { startDelayProxy } from '../harness/delay-proxy.mjs'
import { compareSequentialCycles, createWorker as createCycleWorker } from '../harness/sequential-cycles.mjs'
import { stopAll } from '../harness/workers.mjs'

export const stores = ['postgres', 'redis']

/** The one-way delay, typical within a data center. */
const DELAY_MS = 0.25
const PARAMS = {
  full: { rounds: 7, cycles: 300, warmUpMs: 1_000, names: 50 },
  tiny: { rounds: 1, cycles: 10, warmUpMs: 0, names: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { store, contenders, startWorkers } = bench
  const serverPort = Number(new URL(contenders[0]?.url ?? '').port)
  const [proxy] = /** @type {[import('../harness/workers.mjs').Worker]} */ (await startWorkers([{ serverPort }]))
  const port = await proxy.call('port')
  // The proxy busy-polls, so it gets its own core.
  await pinToOneCore(store.pids, [proxy.pid])
  const workers = await startWorkers(
    contenders.map((contender) => ({ ...contender, url: Object.assign(new URL(contender.url), { port }).href })),
  )
  const title = `${DELAY_MS} ms each way. ${await pinToOneCore(workers.map(({ pid }) => pid))}`
  const table = await compareSequentialCycles(bench, workers, title, PARAMS[bench.scale])
  // Stop the clients before the proxy, or they would report a lost connection.
  await stopAll(workers)
  return [table]
}

/** @param {import('../contenders/index.mjs').Contender | { serverPort: number }} setup */
export async function createWorker(setup) {
  if ('url' in setup) return createCycleWorker(setup)
  const { port, close } = await startDelayProxy(setup.serverPort, DELAY_MS)
  return { port: () => port, close }
}
