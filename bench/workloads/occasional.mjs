// @ts-check
/** Counts the round trips of a lock that is taken after a pause and held during real work, as most applications use it. */
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { startRoundTripProxy } from '../harness/round-trip-proxy.mjs'
import { median } from '../harness/stats.mjs'

export const stores = ['postgres', 'mysql', 'mongodb', 'redis']

const PARAMS = {
  full: { rounds: 3, delayMs: 20, idleMs: 2_000, workMs: 1_200 },
  tiny: { rounds: 1, delayMs: 1, idleMs: 1, workMs: 1 },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { rounds, delayMs, idleMs, workMs } = PARAMS[bench.scale]
  const url = new URL(getHalocksmith(bench).url)
  const proxy = await startRoundTripProxy(Number(url.port), delayMs)
  url.port = `${proxy.port}`
  // The driver would otherwise bypass the proxy, and its heartbeats would count.
  if (bench.store.name === 'mongodb') url.search = 'directConnection=true&serverMonitoringMode=poll&heartbeatFrequencyMS=3600000'
  const locksmith = createLocksmith({ url: url.href })
  const countCycle = async () => {
    const before = proxy.getCounts().roundTrips
    await locksmith.using('occasional', () => delay(workMs))
    return proxy.getCounts().roundTrips - before
  }
  try {
    // The first cycle connects and subscribes.
    await countCycle()
    const counts = []
    while (counts.length < rounds) counts.push(await delay(idleMs).then(countCycle))
    const title = `A cycle with ${workMs} ms of work, after ${idleMs} ms without a lock.`
    return [{ title, columns: ['', 'round trips'], rows: [['halocksmith', median(counts)]] }]
  } finally {
    await locksmith.close()
    await proxy.close()
  }
}
