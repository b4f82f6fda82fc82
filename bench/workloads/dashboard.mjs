// @ts-check
/** Measures the longest event loop delay in a process that serves the dashboard for a store with many locks and cached results. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { entryPoint } from '../harness/packages.mjs'
import { median } from '../harness/stats.mjs'

const PARAMS = {
  full: { locks: 5_000, results: 100_000, rounds: 5 },
  tiny: { locks: 20, results: 20, rounds: 1 },
}
const BATCH_SIZE = 500
const HOUR_MS = 3_600_000
const POLL_MS = 20
const TIMEOUT_MS = 60_000

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { locks, results, rounds } = PARAMS[bench.scale]
  const workers = await bench.startWorkers(new Array(3).fill(getHalocksmith(bench)))
  const [holder, waiter, server] = /** @type {[typeof workers[0], typeof workers[0], typeof workers[0]]} */ (workers)
  await holder.call('fill', { locks, results })
  await waiter.call('wait', locks)
  const baseUrl = await server.call('serve')
  /** @type {(query: string) => Promise<any>} */
  const get = async (query) => (await fetch(`${baseUrl}/locks.json?${query}`, { signal: AbortSignal.timeout(TIMEOUT_MS) })).json()
  const pausesMs = []
  // Round 0 loads and compiles the code, and is not counted.
  for (let round = 0; round <= rounds; round++) {
    const { names, nextInMs } = await get('sort=waiting')
    if (round > 0 && names !== locks) throw new Error(`The dashboard shows ${names} of ${locks} locks`)
    await get('sort=held&search=customer%3Dorder%3A1')
    // Wait until the dashboard refreshes its data from the store.
    await delay(nextInMs)
    pausesMs.push(await server.call('longestPauseMs'))
  }
  const title = `${locks} locks, each with a waiter, and ${results} cached results. Longest event loop delay in each of ${rounds} refreshes.`
  return [{ title, columns: ['median ms', 'max ms'], rows: [[median(pausesMs.slice(1)), Math.max(...pausesMs.slice(1))]] }]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker({ url }) {
  const locksmith = createLocksmith({ url })
  const delays = monitorEventLoopDelay({ resolution: 1 })
  return {
    /** @param {{ locks: number, results: number }} counts */
    async fill({ locks, results }) {
      await inBatches(results, (i) => locksmith.once(`result:${i}`, { keepMs: HOUR_MS }, () => ({ some: 'result' })))
      await inBatches(locks, async (i) => {
        await locksmith.acquire(`order:${i}`, { ttlMs: HOUR_MS, metadata: { customer: `order:${i}` } })
      })
    },
    /** @param {number} locks */
    async wait(locks) {
      // These calls reject when the locksmith is closed.
      for (let i = 0; i < locks; i++) locksmith.acquire(`order:${i}`).catch(() => {})
      while ((await locksmith.query({ name: `order:${locks - 1}` })).pending.length === 0) await delay(POLL_MS)
    },
    async serve() {
      const { createDashboard } = await import(entryPoint('./dashboard'))
      const server = createServer(createDashboard(locksmith)).listen(0, '127.0.0.1')
      await once(server, 'listening')
      delays.enable()
      return `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`
    },
    longestPauseMs() {
      const longestMs = delays.max / 1e6
      delays.reset()
      return longestMs
    },
    close: () => locksmith.close(),
  }
}

/**
 * @param {number} count
 * @param {(index: number) => Promise<unknown>} work
 */
async function inBatches(count, work) {
  for (let from = 0; from < count; from += BATCH_SIZE) {
    await Promise.all(Array.from({ length: Math.min(BATCH_SIZE, count - from) }, (_, i) => work(from + i)))
  }
}
