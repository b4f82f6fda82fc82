// @ts-check
/** Measures the cost of many waiters while one lock stays held. */
import { getBlockingContenders } from '../contenders/index.mjs'
import { DRAIN_MS, measureIdleWaiters } from '../harness/idle-waiters.mjs'

export { createWorker } from '../harness/idle-waiters.mjs'

/** These contenders send a request only every ten seconds, so they need a longer window. */
const LOW_TRAFFIC_CONTENDERS = ['halocksmith', 'halocksmith-ioredis', 'simple-redis-mutex']
const PARAMS = {
  full: { processes: 8, waiters: 1_000, lowTrafficMs: 22_000, pollingMs: 3_000 },
  tiny: { processes: 1, waiters: 4, lowTrafficMs: 50, pollingMs: 50 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { processes, waiters, lowTrafficMs, pollingMs } = PARAMS[bench.scale]
  const rows = []
  for (const contender of getBlockingContenders(bench)) {
    const windowMs = LOW_TRAFFIC_CONTENDERS.includes(contender.id) ? lowTrafficMs : pollingMs
    const idle = await measureIdleWaiters(bench, contender, { processes, waiters, windowMs })
    rows.push([contender.title, idle.requestsPerSecond, idle.clientCpuPercent, idle.drainedMs ?? Number.NaN])
  }
  const title = `${waiters} waiters in ${processes} processes. \`-\`: the queue did not drain within ${DRAIN_MS} ms.`
  return [{ title, columns: ['', 'requests/s', 'client CPU %', 'ms to drain the queue'], rows }]
}
