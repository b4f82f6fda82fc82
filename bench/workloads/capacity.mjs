// @ts-check
/** Measures each store's maximum throughput and the cost of held locks and waiters, for capacity planning. */
import { cpus } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { connect, getHalocksmith } from '../contenders/index.mjs'
import { acquireMany, getLockName, releaseMany } from '../harness/bulk-locks.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { runConcurrentCycles } from '../harness/concurrent-cycles.mjs'
import { countSqliteTransactions, createWorkerMeter } from '../harness/sqlite-transactions.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

const TTL_MS = 30_000
const IN_FLIGHT = 64
const PARAMS = {
  // A lease is renewed after a third of its duration, so the window includes one renewal of each lock.
  full: { processes: 4, fleetSize: 6, locks: 10_000, waiters: 1_000, warmUpMs: 1_000, busyMs: 3_000, windowMs: 11_000, singleMs: 30_000 },
  tiny: { processes: 2, fleetSize: 2, locks: 40, waiters: 10, warmUpMs: 20, busyMs: 50, windowMs: 50, singleMs: 50 },
}
const FLEET_NAMES = 50
const POLL_MS = 5
const MONTH_MS = 30 * 86_400_000
const CONTENDED_PREFIX = 'contended'

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const params = PARAMS[bench.scale]
  const { heldRequests, waitingRequests } = await measureSingle(bench, params)
  const fleetRequests = await measureWaitingFleet(bench, params)
  const { cyclesPerSecond, heldPercent, waitingPercent } = await measureCapacity(bench)
  const cells = {
    [`max cycles/s on ${cpus().length} cores`]: cyclesPerSecond,
    [`${params.locks} held locks: CPU %`]: heldPercent,
    [`${params.waiters} waiters: CPU %`]: waitingPercent,
    'one held lock: requests/month': heldRequests,
    'one waiter: requests/month': waitingRequests,
    [`${params.fleetSize} processes that each wait for ${FLEET_NAMES} names: requests/s`]: fleetRequests,
  }
  const title = `${params.processes} processes, with leases of ${TTL_MS / 1_000} s. CPU % is of one core, for store and clients together.`
  return [{ title, columns: Object.keys(cells), rows: [Object.values(cells)] }]
}

/** @param {import('../main.mjs').Bench} bench */
async function measureCapacity(bench) {
  const { processes, locks, waiters, warmUpMs, busyMs, windowMs } = PARAMS[bench.scale]
  const workers = await bench.startWorkers(new Array(processes).fill(getHalocksmith(bench)))
  await callAll(workers, 'runConcurrentCycles', warmUpMs)
  /** @type {import('../harness/concurrent-cycles.mjs').CycleStats[]} */
  const stats = await callAll(workers, 'runConcurrentCycles', busyMs)
  const cyclesPerSecond = stats.reduce((sum, { cycles, elapsedMs }) => sum + cycles / (elapsedMs / 1_000), 0)

  await Promise.all(workers.map((worker, i) => worker.call('hold', { prefix: `held ${i}`, count: locks / processes })))
  const heldPercent = await measureCpuPercent(windowMs)
  await callAll(workers, 'release')

  const [holder, ...waiterProcesses] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  await holder.call('hold', { prefix: CONTENDED_PREFIX, count: waiters })
  await Promise.all(waiterProcesses.map((waiter, first) => waiter.call('wait', { first, step: waiterProcesses.length, count: waiters })))
  const waitingPercent = await measureCpuPercent(windowMs)
  await stopAll(waiterProcesses)
  await holder.stop()
  return { cyclesPerSecond, locks, heldPercent, waiters, waitingPercent }
}

/**
 * Measures one held lock, and then one claim that waits for it, each in its own process.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {typeof PARAMS.full} params
 */
async function measureSingle(bench, { singleMs }) {
  const workers = await bench.startWorkers([getHalocksmith(bench), getHalocksmith(bench)])
  const [holder, waiter] = /** @type {[typeof workers[0], typeof workers[0]]} */ (workers)
  const meter = await createWorkerMeter(bench.store, workers, () => callAll(workers, 'probe'))
  const perMonth = async () => {
    const startedMs = sharedNowMs()
    const { requests } = await metered(meter, () => delay(singleMs, {}))
    return (requests / (sharedNowMs() - startedMs)) * MONTH_MS
  }
  await holder.call('hold', { prefix: CONTENDED_PREFIX, count: 1 })
  const heldRequests = await perMonth()
  await waiter.call('wait', { first: 0, step: 1, count: 1 })
  const waitingRequests = (await perMonth()) - heldRequests
  await waiter.stop()
  await holder.stop()
  return { heldRequests, waitingRequests }
}

/**
 * Returns the requests per second of one process that holds several names, and of processes that each wait for all of them.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {typeof PARAMS.full} params
 */
async function measureWaitingFleet(bench, { fleetSize, singleMs, windowMs }) {
  const workers = await bench.startWorkers(new Array(fleetSize + 1).fill(getHalocksmith(bench)))
  const [holder, ...waiters] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  const meter = await createWorkerMeter(bench.store, workers, () => callAll(workers, 'probe'))
  await holder.call('hold', { prefix: CONTENDED_PREFIX, count: FLEET_NAMES })
  await callAll(waiters, 'wait', { first: 0, step: 1, count: FLEET_NAMES })
  // Skips the queries for the warnings about long waits.
  await delay(windowMs)
  const { requests } = await metered(meter, () => delay(singleMs, {}))
  await stopAll(waiters)
  await holder.stop()
  return (requests / singleMs) * 1_000
}

/**
 * Returns the CPU usage of the whole machine, as a percentage of one core.
 *
 * @param {number} windowMs
 */
async function measureCpuPercent(windowMs) {
  const busyMs = () => cpus().reduce((sum, { times }) => sum + times.user + times.sys + times.nice + times.irq, 0)
  const [startedMs, before] = [sharedNowMs(), busyMs()]
  await delay(windowMs)
  return ((busyMs() - before) / (sharedNowMs() - startedMs)) * 100
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function createWorker(contender) {
  const getTransactionCount = contender.url.startsWith('file:') ? countSqliteTransactions() : undefined
  const locker = await connect(contender)
  /** @type {import('../contenders/index.mjs').LockHandle[]} */
  let held = []
  return {
    /** Holds a lock and waits for it, so that the meter sees the commands of both operations. */
    async probe() {
      const name = `probe ${process.pid}`
      const first = await locker.acquire(name)
      const second = locker.acquire(name)
      while ((await locker.countWaiters?.(name)) === 0) await delay(POLL_MS)
      await first.release()
      await (await second).release()
    },
    getTransactionCount,
    runConcurrentCycles: (/** @type {number} */ durationMs) => runConcurrentCycles(locker, `busy ${process.pid}`, IN_FLIGHT, durationMs),
    /** @param {{ prefix: string, count: number }} locks */
    async hold({ prefix, count }) {
      held = await acquireMany(locker, prefix, count, TTL_MS)
    },
    release: () => releaseMany(held),
    /**
     * Resolves when all claims are queued. Each claim uses a different name, because a process's claims for one name share a request.
     *
     * @param {{ first: number, step: number, count: number }} range the indexes of the contended names
     */
    async wait({ first, step, count }) {
      let last = ''
      for (let i = first; i < count; i += step) {
        last = getLockName(CONTENDED_PREFIX, i)
        locker.acquire(last).catch(() => {})
      }
      while ((await locker.countWaiters?.(last)) === 0) await delay(POLL_MS)
    },
    close: () => locker.close(),
  }
}
