// @ts-check
/** Measures how the time of a burst of requests grows with its size, and how long it blocks the event loop. */
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { getLockName } from '../harness/bulk-locks.mjs'
import { median } from '../harness/stats.mjs'

const PARAMS = {
  full: { names: 1_000, requests: 100, rounds: 5 },
  tiny: { names: 2, requests: 2, rounds: 1 },
}
const FACTOR = 10
/** How many calls a burst makes in one iteration of the event loop, so that the benchmark's own loop does not block it. */
const CALLS_PER_TICK = 1_000

/** @typedef {{ elapsedMs: number, blockedMs: number }} Sample */

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { names, requests, rounds } = PARAMS[bench.scale]
  const [worker] = /** @type {[import('../harness/workers.mjs').Worker]} */ (await bench.startWorkers([getHalocksmith(bench)]))
  const sizes = { acquire: names, release: names, read: requests, request: requests }
  const rows = []
  for (const [burst, size] of Object.entries(sizes)) {
    /** @type {[Sample[], Sample[]]} */
    const [small, large] = [[], []]
    await worker.call(burst, size)
    for (let round = 0; round < rounds; round++) {
      small.push(await worker.call(burst, size))
      large.push(await worker.call(burst, size * FACTOR))
    }
    const getMedianMs = (/** @type {Sample[]} */ samples) => median(samples.map(({ elapsedMs }) => elapsedMs))
    const [smallMs, largeMs] = [getMedianMs(small), getMedianMs(large)]
    rows.push([burst, size, smallMs, largeMs, largeMs / smallMs, Math.max(...large.map(({ blockedMs }) => blockedMs))])
  }
  const title = 'One process acquires or releases n names, reads one name n times, or calls `locks.request()` n times for one name.'
  return [{ title, columns: ['burst', 'n', 'ms', `ms for ${FACTOR} n`, 'ratio', 'longest event loop delay ms'], rows }]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker({ url }) {
  const locksmith = createLocksmith({ url })
  let burstCount = 0
  const acquireAll = (/** @type {number} */ count) => {
    const prefix = `burst ${burstCount++}`
    return callConcurrently(count, (i) => locksmith.acquire(getLockName(prefix, i)))
  }
  const releaseAll = (/** @type {import('../../src/index.js').HeldLock[]} */ locks) =>
    callConcurrently(locks.length, async (i) => locks[i]?.release())
  return {
    async acquire(/** @type {number} */ count) {
      const { result, ...sample } = await measure(() => acquireAll(count))
      await releaseAll(result)
      return sample
    },
    async release(/** @type {number} */ count) {
      const locks = await acquireAll(count)
      return measure(async () => void (await releaseAll(locks)))
    },
    read: (/** @type {number} */ count) =>
      measure(async () => void (await releaseAll(await callConcurrently(count, () => locksmith.readWriteLock('shared').read.acquire())))),
    request: (/** @type {number} */ count) =>
      measure(async () => void (await callConcurrently(count, () => locksmith.locks.request('exclusive', () => {})))),
    close: () => locksmith.close(),
  }
}

/**
 * @template Result
 * @param {number} count
 * @param {(index: number) => Promise<Result>} call
 */
async function callConcurrently(count, call) {
  const calls = []
  for (let i = 0; i < count; i++) {
    if (i > 0 && i % CALLS_PER_TICK === 0) await new Promise(setImmediate)
    calls.push(call(i))
  }
  return Promise.all(calls)
}

/**
 * @template Result
 * @param {() => Promise<Result>} work
 */
async function measure(work) {
  const delays = monitorEventLoopDelay({ resolution: 1 })
  delays.enable()
  // The histogram records a delay between two of its timer's ticks.
  await delay(5)
  const startedMs = performance.now()
  const result = await work()
  const elapsedMs = performance.now() - startedMs
  await delay(5)
  delays.disable()
  return { result, elapsedMs, blockedMs: delays.max / 1e6 }
}
