// @ts-check
/** Measures a burst that exceeds the throughput of a distant store: several processes call `once()` for the same jobs, all at once. */
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { getLockName } from '../harness/bulk-locks.mjs'
import { sharedNowMs, waitAtMost } from '../harness/clock.mjs'
import { startDelayProxy } from '../harness/delay-proxy.mjs'
import { countSqliteTransactions, createWorkerMeter } from '../harness/sqlite-transactions.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const baseline = 'repeat'

const PARAMS = {
  full: { jobCounts: [2_000, 20_000], roundTripMs: 100, limitMs: 600_000 },
  tiny: { jobCounts: [2, 20], roundTripMs: 20, limitMs: 60_000 },
}
const PROCESSES = 3
const WORK_MS = 20
/** Longer than any burst, so that no job runs again because its result has expired. */
const KEEP_MS = 86_400_000
const WARM_UP_JOBS = 10
/** A long burst is awaited in several calls, because a worker that does not reply counts as hung. */
const MAX_CALL_MS = 60_000
const MEMORY_SAMPLE_MS = 100

/** @typedef {import('../harness/workers.mjs').Worker} Worker */
/** @typedef {Awaited<ReturnType<typeof measureBurst>>} Burst */

/**
 * What one process has seen of a burst.
 *
 * @typedef {object} Report
 * @property {number[]} ranJobs the index of each job that it ran
 * @property {number} failedCalls
 * @property {number} pendingCalls
 * @property {string[]} codes of its errors and warnings
 * @property {boolean} hasLostUnrelatedLock
 * @property {number} startRssBytes
 * @property {number} peakRssBytes
 */

/** @type {Record<string, (burst: Burst) => number>} */
const COSTS = {
  'time, s': (burst) => burst.elapsedMs / 1_000,
  requests: (burst) => burst.requests,
  'peak memory of a process, MB': (burst) => burst.peakBytes / 1e6,
  'of which the burst added, MB': (burst) => burst.addedBytes / 1e6,
}

/** @type {Record<string, (burst: Burst) => string | number>} */
const OUTCOMES = {
  'errors and warnings': (burst) => burst.codes.join(', ') || 'none',
  'jobs that ran': (burst) => burst.ranJobs,
  'repeated runs': (burst) => burst.repeatedRuns,
  'failed calls': (burst) => burst.failedCalls,
  'unfinished calls': (burst) => burst.pendingCalls,
  'unrelated locks lost': (burst) => burst.lostLocks,
}

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { roundTripMs, ...defaults } = PARAMS[bench.scale]
  const { jobCounts = defaults.jobCounts, limitMs = defaults.limitMs } = bench.overrides
  const hasServer = bench.store.name !== 'sqlite'
  const proxyPort = hasServer ? await startProxyWorker(bench, roundTripMs) : undefined

  /** @type {Burst[]} */
  const bursts = []
  for (const jobs of jobCounts) bursts.push(await measureBurst(bench, { jobs, limitMs, proxyPort }))

  const distance = hasServer ? `, ${roundTripMs} ms from the server` : ''
  const outcomes = {
    title: `${PROCESSES} processes each call \`once()\` for the same jobs${distance}, and each holds an unrelated lock.`,
    columns: ['jobs', ...Object.keys(OUTCOMES)],
    rows: bursts.map((burst) => [burst.jobs, ...Object.values(OUTCOMES).map((pick) => pick(burst))]),
  }
  return [outcomes, compareCosts(bursts)]
}

/**
 * @param {readonly Burst[]} bursts at least one
 * @returns {import('../harness/table.mjs').Table} with the ratio of the last burst to the first
 */
function compareCosts(bursts) {
  const rows = Object.entries(COSTS).map(([title, pick]) => {
    const values = bursts.map(pick)
    const ratio = (values.at(-1) ?? Number.NaN) / (values[0] ?? Number.NaN)
    return [title, ...values, ratio]
  })
  return { columns: ['', ...bursts.map(({ jobs }) => `${jobs} jobs`), 'ratio'], rows }
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {number} roundTripMs
 * @returns {Promise<number>} the proxy's port
 */
async function startProxyWorker(bench, roundTripMs) {
  const serverPort = Number(new URL(getHalocksmith(bench).url).port)
  const [proxy] = /** @type {[Worker]} */ (await bench.startWorkers([{ serverPort, delayMs: roundTripMs / 2 }]))
  return proxy.call('port')
}

/**
 * Runs one burst in new processes, so that their memory shows nothing of an earlier one.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {{ jobs: number, limitMs: number, proxyPort: number | undefined }} params
 */
async function measureBurst(bench, { jobs, limitMs, proxyPort }) {
  const { id, url: directUrl } = await withEmptyStore(bench, getHalocksmith(bench))
  const url = proxyPort === undefined ? directUrl : Object.assign(new URL(directUrl), { port: proxyPort }).href
  const workers = await bench.startWorkers(new Array(PROCESSES).fill({ id, url }))
  const meter = await createWorkerMeter(bench.store, workers, () => callAll(workers, 'warmUp'))

  const { requests, elapsedMs } = await metered(meter, async () => {
    const startedMs = sharedNowMs()
    await callAll(workers, 'startBurst', jobs)
    const isComplete = await waitForBurst(workers, startedMs + limitMs)
    return { elapsedMs: isComplete ? sharedNowMs() - startedMs : Number.NaN }
  })
  /** @type {Report[]} */
  const reports = await callAll(workers, 'getReport')
  await stopAll(workers)

  return { jobs, requests, elapsedMs, ...combineReports(reports) }
}

/**
 * @param {readonly Worker[]} workers
 * @param {number} deadlineMs
 * @returns {Promise<boolean>} whether all calls have settled by the deadline
 */
async function waitForBurst(workers, deadlineMs) {
  while (sharedNowMs() < deadlineMs) {
    const haveFinished = await callAll(workers, 'waitForCalls', Math.min(MAX_CALL_MS, deadlineMs - sharedNowMs()))
    if (haveFinished.every(Boolean)) return true
  }
  return false
}

/** @param {readonly Report[]} reports */
function combineReports(reports) {
  const runs = reports.flatMap((report) => report.ranJobs)
  const ranJobs = new Set(runs).size
  return {
    ranJobs,
    repeatedRuns: runs.length - ranJobs,
    failedCalls: reports.reduce((sum, report) => sum + report.failedCalls, 0),
    pendingCalls: reports.reduce((sum, report) => sum + report.pendingCalls, 0),
    lostLocks: reports.filter((report) => report.hasLostUnrelatedLock).length,
    codes: [...new Set(reports.flatMap((report) => report.codes))].sort(),
    peakBytes: Math.max(...reports.map((report) => report.peakRssBytes)),
    addedBytes: Math.max(...reports.map((report) => report.peakRssBytes - report.startRssBytes)),
  }
}

/** @param {{ id: string, url: string } | { serverPort: number, delayMs: number }} setup */
export async function createWorker(setup) {
  if ('url' in setup) return createJobWorker(setup)
  const { port, close } = await startDelayProxy(setup.serverPort, setup.delayMs)
  return { port: () => port, close }
}

/**
 * The worker has no `close`, because calls may still be pending after the time limit.
 *
 * @param {{ id: string, url: string }} setup `id` is part of every name, because all bursts on Redis use one database
 */
async function createJobWorker({ id, url }) {
  const getTransactionCount = url.startsWith('file:') ? countSqliteTransactions() : undefined
  /** @type {Set<string>} */
  const codes = new Set()
  const locksmith = createLocksmith({ url, onWarning: ({ code }) => void codes.add(code) })
  const unrelatedLock = await locksmith.acquire(`${id}:unrelated:${process.pid}`)

  /** @type {number[]} */
  const ranJobs = []
  let failedCalls = 0
  let pendingCalls = 0
  let burst = Promise.resolve(true)
  let startRssBytes = 0
  let peakRssBytes = 0

  // On Linux, `resourceUsage().maxRSS` would start from the size of the parent process.
  const sampleMemory = () => {
    peakRssBytes = Math.max(peakRssBytes, process.memoryUsage.rss())
  }
  const callJob = async (/** @type {number} */ index) => {
    pendingCalls++
    try {
      await locksmith.once(getLockName(`${id}:job`, index), { keepMs: KEEP_MS }, async () => {
        ranJobs.push(index)
        await delay(WORK_MS)
      })
    } catch (error) {
      failedCalls++
      codes.add(/** @type {{ code?: string }} */ (error).code ?? String(error))
    }
    pendingCalls--
  }

  return {
    getTransactionCount,
    /** Also shows the meter the commands of a job, of a waiter and of a renewal. */
    async warmUp() {
      const names = Array.from({ length: WARM_UP_JOBS }, (_, index) => getLockName(`${id}:warm-up`, index))
      await Promise.all(names.map((name) => locksmith.once(name, { keepMs: KEEP_MS }, () => delay(WORK_MS))))
      await unrelatedLock.extend()
    },
    startBurst(/** @type {number} */ jobs) {
      startRssBytes = process.memoryUsage.rss()
      setInterval(sampleMemory, MEMORY_SAMPLE_MS)
      burst = Promise.all(Array.from({ length: jobs }, (_, index) => callJob(index))).then(() => true)
    },
    waitForCalls: (/** @type {number} */ timeoutMs) => waitAtMost(timeoutMs, burst),
    /** @returns {Report} */
    getReport() {
      sampleMemory()
      const hasLostUnrelatedLock = unrelatedLock.state === 'lost'
      return { ranJobs, failedCalls, pendingCalls, codes: [...codes], hasLostUnrelatedLock, startRssBytes, peakRssBytes }
    },
  }
}
