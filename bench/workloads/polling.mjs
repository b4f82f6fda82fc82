// @ts-check
/** Measures the stores that poll: the statements of a process that waits for many names, and how the cost of held locks grows. */
import { setTimeout as delay } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { connect, getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { acquireMany, getLockName, releaseMany } from '../harness/bulk-locks.mjs'
import { interleave } from '../harness/rounds.mjs'
import { median } from '../harness/stats.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const stores = ['mysql', 'mongodb']

const TTL_MS = 600_000
const PARAMS = {
  full: { names: 50, settleMs: 8_000, windowMs: 15_000, rounds: 3, counts: [1_000, 10_000] },
  tiny: { names: 2, settleMs: 0, windowMs: 200, rounds: 1, counts: [100, 200] },
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { names, settleMs, windowMs, rounds, counts } = PARAMS[bench.scale]
  const contender = getHalocksmith(bench)
  /** @type {(setup: object, method: string, count: number) => Promise<any>} */
  const runOnce = async (setup, method, count) => {
    const workers = await bench.startWorkers([setup])
    const [result] = await callAll(workers, method, count)
    await stopAll(workers)
    return result
  }
  // The holder exits without releasing, so that only the waiter sends statements.
  await runOnce(contender, 'hold', names)
  const waiters = await bench.startWorkers([contender])
  const meter = await bench.store.meter(() => callAll(waiters, 'wait', names).then(() => delay(settleMs)))
  const { requests } = await metered(meter, () => delay(windowMs, {}))
  await stopAll(waiters)
  const results = await interleave(rounds, counts, async (count) => runOnce(await withEmptyStore(bench, contender), 'measure', count))
  const rows = ['heap, kB', 'acquiring, ms', 'releasing, ms'].map((title, index) => {
    const [few = 0, many = 0] = results.map((samples) => median(samples.map((sample) => sample[index])))
    return [title, few, many, many / few]
  })
  return [
    { title: 'One waiting process.', columns: ['names', 'statements/s'], rows: [[names, (requests / windowMs) * 1_000]] },
    { title: 'Held locks in one process.', columns: ['', ...counts.map(String), 'ratio'], rows },
  ]
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  setFlagsFromString('--expose-gc')
  const getHeapKb = () => runInNewContext('gc')() ?? process.memoryUsage().heapUsed / 1_000
  return {
    hold: async (/** @type {number} */ count) => (await acquireMany(locker, 'held', count, TTL_MS)).length,
    wait(/** @type {number} */ count) {
      for (let i = 0; i < count; i++) void locker.acquire(getLockName('held', i))
    },
    async measure(/** @type {number} */ count) {
      for (let round = 0; round < 10; round++) await releaseMany(await acquireMany(locker, 'warm', 200, TTL_MS))
      const [beforeKb, startedMs] = [getHeapKb(), performance.now()]
      const held = await acquireMany(locker, 'held', count, TTL_MS)
      const [acquiredMs, afterKb, releasingMs] = [performance.now(), getHeapKb(), performance.now()]
      await releaseMany(held)
      return [afterKb - beforeKb, acquiredMs - startedMs, performance.now() - releasingMs]
    },
  }
}
