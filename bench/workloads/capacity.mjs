// @ts-check
/** What each store carries, with the processes that lock there: for those who plan. */
import { cpus } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { connect, ours } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { fly } from '../harness/flight.mjs'
import { acquireMany, nameOf, releaseMany } from '../harness/many.mjs'
import { metered } from '../harness/stores.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

const TTL_MS = 30_000
const IN_FLIGHT = 64
const EFFORT = {
  // A lease is renewed after a third of it: a window has all renewals once.
  full: { processes: 4, locks: 10_000, waiters: 1_000, warmUpMs: 1_000, busyMs: 3_000, windowMs: 11_000, singleMs: 30_000 },
  tiny: { processes: 2, locks: 40, waiters: 10, warmUpMs: 20, busyMs: 50, windowMs: 50, singleMs: 50 },
}
const POLL_MS = 5
const MONTH_MS = 30 * 86_400_000
const WANTED = 'wanted'

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const effort = EFFORT[bench.effort]
  const { heldRequests, waitingRequests } = await measureSingle(bench, effort)
  const { cyclesPerSecond, heldPercent, waitingPercent } = await measure(bench, effort)
  const cells = {
    [`cycles a second, until ${cpus().length} cores are busy`]: cyclesPerSecond,
    [`${effort.locks} locks held: % of a core`]: heldPercent,
    [`${effort.waiters} claims that wait: % of a core`]: waitingPercent,
    'a month of one lock held: requests': heldRequests,
    'of one claim that waits: requests': waitingRequests,
  }
  const title = `${effort.processes} processes, with leases of ${TTL_MS / 1_000} s. % of a core: of store and processes together.`
  return [{ title, columns: Object.keys(cells), rows: [Object.values(cells)] }]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {typeof EFFORT.full} effort
 */
async function measure(bench, { processes, locks, waiters, warmUpMs, busyMs, windowMs }) {
  const workers = await bench.startWorkers(new Array(processes).fill(ours(bench)))
  await callAll(workers, 'fly', warmUpMs)
  /** @type {import('../harness/flight.mjs').Flight[]} */
  const flights = await callAll(workers, 'fly', busyMs)
  const cyclesPerSecond = flights.reduce((sum, { cycles, tookMs }) => sum + cycles / (tookMs / 1_000), 0)

  await Promise.all(workers.map((worker, i) => worker.call('hold', { prefix: `held ${i}`, count: locks / processes })))
  const heldPercent = await busyPercent(windowMs)
  await callAll(workers, 'release')

  const [holder, ...others] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  await holder.call('hold', { prefix: WANTED, count: waiters })
  await Promise.all(others.map((other, first) => other.call('wait', { first, step: others.length, count: waiters })))
  const waitingPercent = await busyPercent(windowMs)
  await stopAll(others)
  await holder.stop()
  return { cyclesPerSecond, heldPercent, waitingPercent }
}

/**
 * One lock that is held, and then one claim that waits for it, each in a process of its own.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {typeof EFFORT.full} effort
 */
async function measureSingle(bench, { singleMs }) {
  const workers = await bench.startWorkers([ours(bench), ours(bench)])
  const [holder, other] = /** @type {[typeof workers[0], typeof workers[0]]} */ (workers)
  const meter = await bench.store.meter(() => callAll(workers, 'probe'))
  const perMonth = async () => {
    const startedMs = sharedNowMs()
    const { requests } = await metered(meter, () => delay(singleMs, {}))
    return (requests / (sharedNowMs() - startedMs)) * MONTH_MS
  }
  await holder.call('hold', { prefix: WANTED, count: 1 })
  const heldRequests = await perMonth()
  await other.call('wait', { first: 0, step: 1, count: 1 })
  const waitingRequests = (await perMonth()) - heldRequests
  await other.stop()
  await holder.stop()
  return { heldRequests, waitingRequests }
}

/**
 * How much of a core the machine was busy, with whatever ran on it.
 *
 * @param {number} windowMs
 */
async function busyPercent(windowMs) {
  const busyMs = () => cpus().reduce((sum, { times }) => sum + times.user + times.sys + times.nice + times.irq, 0)
  const [startedMs, before] = [sharedNowMs(), busyMs()]
  await delay(windowMs)
  return ((busyMs() - before) / (sharedNowMs() - startedMs)) * 100
}

/** @param {import('../contenders/index.mjs').Contender} contender */
export async function makeWorker(contender) {
  const locker = await connect(contender)
  /** @type {import('../contenders/index.mjs').Held[]} */
  let held = []
  return {
    /** Holds a lock and waits for it, so that the meter sees the commands of both. */
    async probe() {
      const name = `probe ${process.pid}`
      const first = await locker.acquire(name)
      const second = locker.acquire(name)
      while ((await locker.waiting?.(name)) === 0) await delay(POLL_MS)
      await first.release()
      await (await second).release()
    },
    fly: (/** @type {number} */ durationMs) => fly(locker, `busy ${process.pid}`, IN_FLIGHT, durationMs),
    /** @param {{ prefix: string, count: number }} locks */
    async hold({ prefix, count }) {
      held = await acquireMany(locker, prefix, count, TTL_MS)
    },
    release: () => releaseMany(held),
    /**
     * Resolves when all of them wait. Each claim is for another name: those of one process that want the same ask together.
     *
     * @param {{ first: number, step: number, count: number }} which of the wanted names
     */
    async wait({ first, step, count }) {
      let last = ''
      for (let i = first; i < count; i += step) {
        last = nameOf(WANTED, i)
        locker.acquire(last).catch(() => {})
      }
      while ((await locker.waiting?.(last)) === 0) await delay(POLL_MS)
    },
    close: () => locker.close(),
  }
}
