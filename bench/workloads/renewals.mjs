// @ts-check
/** Measures how many locks one process can renew in a second on a distant store, and so how many it can hold. */
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { getLockName } from '../harness/bulk-locks.mjs'
import { startDelayProxy } from '../harness/delay-proxy.mjs'
import { stopAll } from '../harness/workers.mjs'

export const baseline = 'repeat'

const PARAMS = {
  full: { locks: 10_000, roundTripsMs: [10, 100] },
  tiny: { locks: 10, roundTripsMs: [2] },
}
/** The default lease is renewed this often. */
const RENEWAL_INTERVAL_S = 10
/** No automatic renewal falls into the measurement. */
const TTL_MS = 3_600_000

/** @typedef {import('../harness/workers.mjs').Worker} Worker */

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { locks, roundTripsMs } = PARAMS[bench.scale]
  const rows = []
  for (const roundTripMs of bench.store.name === 'sqlite' ? [0] : roundTripsMs) {
    const perSecond = await measure(bench, locks, roundTripMs)
    rows.push([roundTripMs, perSecond, perSecond * RENEWAL_INTERVAL_S])
  }
  const title = `One process renews ${locks} locks at once.`
  return [{ title, columns: ['round trip, ms', 'renewals/s', 'locks with the default lease'], rows }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {number} locks
 * @param {number} roundTripMs 0 for a store without a server
 * @returns {Promise<number>} renewals per second
 */
async function measure(bench, locks, roundTripMs) {
  const { id, url: directUrl } = await withEmptyStore(bench, getHalocksmith(bench))
  const proxySetups = roundTripMs === 0 ? [] : [{ serverPort: Number(new URL(directUrl).port), delayMs: roundTripMs / 2 }]
  const proxies = await bench.startWorkers(proxySetups)
  const port = await proxies[0]?.call('port')
  const url = port === undefined ? directUrl : Object.assign(new URL(directUrl), { port }).href

  const [holder] = /** @type {[Worker]} */ (await bench.startWorkers([{ id, url }]))
  await holder.call('acquireAll', locks)
  const elapsedMs = await holder.call('renewAll')
  await stopAll([holder, ...proxies])
  return locks / (elapsedMs / 1_000)
}

/** @param {{ id: string, url: string } | { serverPort: number, delayMs: number }} setup */
export async function createWorker(setup) {
  if (!('url' in setup)) {
    const { port, close } = await startDelayProxy(setup.serverPort, setup.delayMs)
    return { port: () => port, close }
  }

  const locksmith = createLocksmith({ url: setup.url, ttlMs: TTL_MS })
  /** @type {{ extend(): Promise<void> }[]} */
  let held = []
  return {
    async acquireAll(/** @type {number} */ locks) {
      held = await Promise.all(Array.from({ length: locks }, (_, index) => locksmith.acquire(getLockName(setup.id, index))))
    },
    async renewAll() {
      const startedMs = performance.now()
      await Promise.all(held.map((lock) => lock.extend()))
      return performance.now() - startedMs
    },
  }
}
