// @ts-check
/** Saturates a rate limit from several processes, and records when each call starts. */
import { setTimeout as delay } from 'node:timers/promises'
import { getInstalledVersion } from '../../scripts/nested-packages.mjs'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { BENCH_DIR, entryPoint } from '../harness/packages.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

const PARAMS = {
  full: { processes: 3, callers: 10, maxCalls: 100, windowMs: 2_000, windows: 10 },
  tiny: { processes: 2, callers: 2, maxCalls: 4, windowMs: 100, windows: 2 },
}

/** @typedef {typeof PARAMS.full & { title: string, url: string, id: string }} Setup */

/** @type {Record<string, (setup: Setup) => object>} */
const BOTTLENECK = {
  'Bottleneck, reservoir': ({ maxCalls, windowMs }) => ({
    reservoir: maxCalls,
    reservoirRefreshAmount: maxCalls,
    reservoirRefreshInterval: windowMs,
    // The default of 5 s would delay each refresh.
    heartbeatInterval: 250,
  }),
  'Bottleneck, minTime': ({ maxCalls, windowMs }) => ({ minTime: windowMs / maxCalls }),
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const params = PARAMS[bench.scale]
  const { processes, maxCalls, windowMs, windows } = params
  const hasBottleneck = bench.store.name === 'redis' && getInstalledVersion('bottleneck', BENCH_DIR) !== undefined
  const rows = []
  for (const [index, title] of ['halocksmith', ...(hasBottleneck ? Object.keys(BOTTLENECK) : [])].entries()) {
    const setup = { ...params, title, url: getHalocksmith(bench).url, id: `limit-${index}` }
    const workers = await bench.startWorkers(new Array(processes).fill(setup))
    const meter = await bench.store.meter(() => callAll(workers, 'saturate', { name: 'warm-up', durationMs: 1.5 * windowMs }))
    const { startsMs, requests } = await metered(meter, async () => {
      const results = await callAll(workers, 'saturate', { name: 'measured', durationMs: (windows + 1.5) * windowMs })
      return { startsMs: results.flat().sort((a, b) => a - b) }
    })
    await stopAll(workers)
    // At the allowed rate, each call starts one window after the call that is `maxCalls` ahead of it. No partial burst distorts that.
    const gapsMs = startsMs.slice(2 * maxCalls).map((atMs, i) => atMs - startsMs[i + maxCalls])
    const share = (gapsMs.length * windowMs) / gapsMs.reduce((sum, gapMs) => sum + gapMs, 0)
    const most = Math.max(...startsMs.map((fromMs) => startsMs.filter((atMs) => atMs >= fromMs && atMs < fromMs + windowMs).length))
    if (index === 0 && most > maxCalls) throw new Error(`${most} calls started within ${windowMs} ms`)
    rows.push([title, bench.store.name === 'sqlite' ? Number.NaN : requests / startsMs.length, share, most])
  }
  const title = `${processes} saturated processes, with a limit of ${maxCalls} calls in ${windowMs} ms.`
  return [{ title, columns: ['', 'requests/call', 'share of the allowed rate', 'most calls in a window'], rows }]
}

/** @param {Setup} setup */
export async function createWorker(setup) {
  const open = setup.title in BOTTLENECK ? openBottleneck : openHalocksmith
  return {
    /** @param {{ name: string, durationMs: number }} round */
    async saturate({ name, durationMs }) {
      const { schedule, close } = await open(setup, `${setup.id}-${name}`)
      /** @type {number[]} */
      const startsMs = []
      let isRunning = true
      const callRepeatedly = async () => {
        while (isRunning) await schedule(() => void startsMs.push(sharedNowMs()))
      }
      const callers = Promise.all(Array.from({ length: setup.callers }, callRepeatedly))
      await Promise.race([delay(durationMs), callers])
      isRunning = false
      // Closing rejects the calls that wait.
      callers.catch(() => {})
      await close()
      return startsMs
    },
  }
}

/** @param {Setup} setup @param {string} name */
async function openHalocksmith({ url, maxCalls, windowMs }, name) {
  const { createRateLimiter } = await import(entryPoint('./rate-limit'))
  const locksmith = createLocksmith({ url })
  return { schedule: createRateLimiter(locksmith, name, { maxCalls, windowMs }).using, close: () => locksmith.close() }
}

/** @param {Setup} setup @param {string} id */
async function openBottleneck(setup, id) {
  const { default: Bottleneck } = await import('bottleneck')
  const { default: Redis } = await import('ioredis')
  const limiter = new Bottleneck({ id, datastore: 'ioredis', Redis, clientOptions: setup.url, ...BOTTLENECK[setup.title]?.(setup) })
  // It reports the requests that its own disconnect cuts off.
  limiter.on('error', () => {})
  await limiter.ready()
  return { schedule: (/** @type {() => void} */ fn) => limiter.schedule(async () => fn()), close: () => limiter.disconnect(false) }
}
