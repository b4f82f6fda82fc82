// @ts-check
/** How long an uncontended cycle takes when the server is as far away as another machine. */
import { compareLoneCycles, makeWorker as makeCycler } from '../harness/lone-cycles.mjs'
import { openNetwork } from '../harness/network.mjs'
import { keepOnOneCore } from '../harness/one-core.mjs'
import { stopAll } from '../harness/workers.mjs'

export const stores = ['postgres', 'redis']

/** Each way, as between servers in one data centre. */
const DELAY_MS = 0.25
const EFFORT = {
  full: { rounds: 7, cycles: 300, warmUpMs: 1_000, names: 50 },
  tiny: { rounds: 1, cycles: 10, warmUpMs: 0, names: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { store, contenders, startWorkers } = bench
  const serverPort = Number(new URL(contenders[0]?.url ?? '').port)
  const [network] = /** @type {[import('../harness/workers.mjs').Worker]} */ (await startWorkers([{ serverPort }]))
  const port = await network.call('port')
  // The delaying process spins, so it gets a core of its own.
  await keepOnOneCore(store.pids, [network.pid])
  const workers = await startWorkers(contenders.map((one) => ({ ...one, url: Object.assign(new URL(one.url), { port }).href })))
  const title = `${DELAY_MS} ms each way. ${await keepOnOneCore(workers.map(({ pid }) => pid))}`
  const table = await compareLoneCycles(bench, workers, title, EFFORT[bench.effort])
  // Before the network, or the clients would report the lost connection.
  await stopAll(workers)
  return [table]
}

/** @param {import('../contenders/index.mjs').Contender | { serverPort: number }} setup */
export async function makeWorker(setup) {
  if ('url' in setup) return makeCycler(setup)
  const { port, close } = await openNetwork(setup.serverPort, DELAY_MS)
  return { port: () => port, close }
}
