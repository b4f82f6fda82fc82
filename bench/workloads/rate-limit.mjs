// @ts-check
/** Saturates a rate limit from several processes, and measures what a call costs in the steady state of a large limit. */
import { setTimeout as delay } from 'node:timers/promises'
import { getInstalledVersion } from '../../scripts/nested-packages.mjs'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { BENCH_DIR, entryPoint } from '../harness/packages.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const baseline = 'repeat'

const PARAMS = {
  full: { processes: 3, callers: 10, maxCalls: 100, windowMs: 2_000, windows: 10 },
  tiny: { processes: 2, callers: 2, maxCalls: 4, windowMs: 1_000, windows: 2 },
}

/** Each is also run with ten times the `calls`. Redis has twice as many runs. */
const STEADY_PARAMS = {
  full: { redis: { calls: 1_000, windowMs: 15_000 }, other: { calls: 700, windowMs: 30_000 } },
  tiny: { redis: { calls: 4, windowMs: 1_000 }, other: { calls: 4, windowMs: 1_000 } },
}
/** Each process makes few calls in a window. */
const FLEET_PARAMS = {
  full: { processes: 10, calls: 400, windowMs: 20_000 },
  tiny: { processes: 3, calls: 4, windowMs: 1_000 },
}
/** The limit exceeds the steady calls by this factor, so that none of them waits for quota. */
const HEADROOM = 1.2
/** In windows. The first permits expire before the measurement begins. */
const [WARM_UP_WINDOWS, MEASURED_WINDOWS] = [1.1, 0.3]
/** A contender that starts a smaller share of the steady calls has fallen behind, and gets no result. */
const MIN_STARTED_SHARE = 0.9

/** @typedef {typeof PARAMS.full & { title: string, url: string, id: string, isShortLived?: boolean }} Setup */

/**
 * @typedef {object} Limiter
 * @property {(fn: () => void) => Promise<unknown>} schedule
 * @property {() => Promise<number>} [countEntries]
 * @property {() => Promise<unknown>} close
 */

/** @type {Record<string, (setup: Setup) => object>} */
const BOTTLENECK = {
  'Bottleneck, reservoir': (setup) => ({
    ...getReservoir(setup),
    // The default of 5 s would delay each refresh.
    heartbeatInterval: 250,
  }),
  'Bottleneck, minTime': ({ maxCalls, windowMs }) => ({ minTime: windowMs / maxCalls }),
}

/** @param {Setup} setup */
const getReservoir = ({ maxCalls, windowMs }) => ({
  reservoir: maxCalls,
  reservoirRefreshAmount: maxCalls,
  reservoirRefreshInterval: windowMs,
})

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const hasBottleneck = bench.store.name === 'redis' && getInstalledVersion('bottleneck', BENCH_DIR) !== undefined
  return [await measureSaturation(bench, hasBottleneck), await compareSteadyStates(bench, hasBottleneck), await measureFleet(bench)]
}

/** @param {import('../main.mjs').Bench} bench @param {boolean} hasBottleneck */
async function measureSaturation(bench, hasBottleneck) {
  const params = PARAMS[bench.scale]
  const { processes, maxCalls, windowMs, windows } = params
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
  return { title, columns: ['', 'requests/call', 'share of the allowed rate', 'most calls in a window'], rows }
}

/** @param {import('../main.mjs').Bench} bench @param {boolean} hasBottleneck */
async function compareSteadyStates(bench, hasBottleneck) {
  const { name, load } = bench.store
  const { calls, windowMs } = STEADY_PARAMS[bench.scale][name === 'redis' ? 'redis' : 'other']
  const isDatabaseServer = name !== 'redis' && name !== 'sqlite'
  /** @type {Record<string, number>[]} */
  const results = []
  let firstCost
  for (const count of [calls, 10 * calls]) {
    const own = await measureSteadyState(bench, 'halocksmith', count, windowMs)
    const peer = hasBottleneck ? await measureSteadyState(bench, 'Bottleneck', count, windowMs) : undefined
    const cost = load === undefined ? own.clientCpuUs : own.load
    firstCost ??= cost
    results.push({
      'calls in a window': count,
      'entries in query()': own.entries,
      ...(isDatabaseServer && { 'requests/call': own.requests }),
      'client CPU µs/call': own.clientCpuUs,
      ...(load !== undefined && { [`${load.unit}/call`]: own.load }),
      '× the first row': cost / firstCost,
      ...(peer !== undefined && { [`Bottleneck: ${load?.unit}/call`]: peer.load, '× Bottleneck': own.load / peer.load }),
    })
  }
  const title = `${PARAMS[bench.scale].processes} processes with evenly spaced calls, after the first window of ${windowMs} ms.`
  return { title, columns: Object.keys(results[0] ?? {}), rows: results.map(Object.values) }
}

/** @param {import('../main.mjs').Bench} bench */
async function measureFleet(bench) {
  const { processes, calls, windowMs } = FLEET_PARAMS[bench.scale]
  const { load } = bench.store
  const rows = []
  for (const isShortLived of [false, true]) {
    const cost = await measureSteadyState(bench, 'halocksmith', calls, windowMs, { processes, isShortLived })
    rows.push([isShortLived ? 'one for each call' : 'one in each process', cost.clientCpuUs, ...(load === undefined ? [] : [cost.load])])
  }
  const title = `A fleet of ${processes} processes, with ${calls} evenly spaced calls in ${windowMs} ms.`
  return { title, columns: ['locksmiths', 'client CPU µs/call', ...(load === undefined ? [] : [`${load.unit}/call`])], rows }
}

/**
 * Returns the costs per call, and the number of entries that `query()` lists at the end.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {'halocksmith' | 'Bottleneck'} title
 * @param {number} calls in each window, of all processes together
 * @param {number} windowMs
 */
async function measureSteadyState(bench, title, calls, windowMs, { processes = PARAMS[bench.scale].processes, isShortLived = false } = {}) {
  const { url } = getHalocksmith(bench)
  const setup = {
    title,
    url,
    id: `steady-${title}-${calls}-${processes}-${isShortLived}`,
    isShortLived,
    windowMs,
    maxCalls: Math.ceil(HEADROOM * calls),
  }
  const workers = await bench.startWorkers(new Array(processes).fill(setup))
  // Without a calibration, the meter is wrong on Redis, where the table omits the requests.
  const meter = await bench.store.meter(() => callAll(workers, 'open'))
  const [startMs, gapMs] = [sharedNowMs(), windowMs / calls]
  await Promise.all(workers.map((worker, i) => worker.call('callSteadily', { firstMs: startMs + i * gapMs, gapMs: processes * gapMs })))
  const read = async () => {
    const [progress, { requests }, load = 0] = await Promise.all([callAll(workers, 'getProgress'), meter(), bench.store.load?.read()])
    const sum = (/** @type {string} */ field) => progress.reduce((total, counters) => total + counters[field], 0)
    return { requests, load, clientCpuUs: sum('cpuUs'), started: sum('started'), atMs: sharedNowMs() }
  }
  await delay(WARM_UP_WINDOWS * windowMs)
  const before = await read()
  await delay(MEASURED_WINDOWS * windowMs)
  const after = await read()
  const hasKeptUp = after.started >= (MIN_STARTED_SHARE * (after.atMs - startMs)) / gapMs
  const entries = hasKeptUp ? await workers[0]?.call('countEntries') : undefined
  await stopAll(workers)
  const perCall = (/** @type {keyof typeof before} */ field) =>
    hasKeptUp ? (after[field] - before[field]) / (after.started - before.started) : Number.NaN
  return { requests: perCall('requests'), load: perCall('load'), clientCpuUs: perCall('clientCpuUs'), entries: entries ?? Number.NaN }
}

/** @param {Setup} setup */
export async function createWorker(setup) {
  const open = setup.title === 'halocksmith' ? (setup.isShortLived ? openForEachCall : openHalocksmith) : openBottleneck
  /** @type {Limiter | undefined} */
  let steady
  let started = 0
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
    async open() {
      steady = await open(setup, setup.id)
    },
    /** Keeps calling until the worker is closed, whether or not earlier calls have started. @param {{ firstMs: number, gapMs: number }} pace */
    callSteadily({ firstMs, gapMs }) {
      const callAtEachGap = async () => {
        for (let dueMs = firstMs; steady !== undefined; dueMs += gapMs) {
          if (dueMs > sharedNowMs()) await delay(dueMs - sharedNowMs())
          // A call that fails counts as not started.
          steady?.schedule(() => void started++).catch(() => {})
        }
      }
      void callAtEachGap()
    },
    getProgress() {
      const { user, system } = process.cpuUsage()
      return { started, cpuUs: user + system }
    },
    countEntries: () => steady?.countEntries?.(),
    async close() {
      const limiter = steady
      steady = undefined
      await limiter?.close()
    },
  }
}

/**
 * @param {Setup} setup
 * @param {string} name
 * @param {import('../../src/index.js').LocksmithOptions} [options]
 * @returns {Promise<Limiter>}
 */
async function openHalocksmith({ url, maxCalls, windowMs }, name, options = { url }) {
  const { createRateLimiter } = await import(entryPoint('./rate-limit'))
  const locksmith = createLocksmith(options)
  return {
    schedule: createRateLimiter(locksmith, name, { maxCalls, windowMs }).using,
    countEntries: async () => (await locksmith.query({ name: `${name}:calls` })).held.length,
    close: () => locksmith.close(),
  }
}

/** As in a script or a serverless function. @param {Setup} setup @param {string} name @returns {Promise<Limiter>} */
async function openForEachCall(setup, name) {
  const { url } = setup
  // With a URL, each locksmith would load the driver again, in its own thread.
  const mongodb = url.startsWith('mongodb:') ? await import('mongodb') : undefined
  let callCount = 0
  const call = async (/** @type {string} */ limiterName, /** @type {() => void} */ fn) => {
    const client = mongodb && new mongodb.MongoClient(url)
    // With a name of its own, each locksmith counts as a different process.
    const options = { name: `call ${callCount++}`, ...(client === undefined ? { url } : { client }) }
    const { schedule, close } = await openHalocksmith(setup, limiterName, options)
    try {
      await schedule(fn)
    } finally {
      await close()
      await client?.close()
    }
  }
  // Loads the driver, or calls would pile up while all processes do that.
  await call(`${name}-warm-up`, () => {})
  return { schedule: (fn) => call(name, fn), close: async () => {} }
}

/** @param {Setup} setup @param {string} id @returns {Promise<Limiter>} */
async function openBottleneck(setup, id) {
  const { default: Bottleneck } = await import('bottleneck')
  const { default: Redis } = await import('ioredis')
  // Steady calls refresh the reservoir in time, so they keep the default heartbeat, which costs less.
  const limits = (BOTTLENECK[setup.title] ?? getReservoir)(setup)
  const limiter = new Bottleneck({ id, datastore: 'ioredis', Redis, clientOptions: setup.url, ...limits })
  // It reports the requests that its own disconnect cuts off.
  limiter.on('error', () => {})
  await limiter.ready()
  return { schedule: (fn) => limiter.schedule(async () => fn()), close: () => limiter.disconnect(false) }
}
