// @ts-check
/** What each store carries, with the processes that lock there: for those who plan. */
import { cpus } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { connect, placeOf } from '../contenders/index.mjs'
import { sharedNowMs } from '../harness/clock.mjs'
import { contendersOnPostgres } from '../harness/databases.mjs'
import { fly } from '../harness/flight.mjs'
import { acquireMany, nameOf, releaseMany } from '../harness/many.mjs'
import { commandsInScripts, Traffic } from '../harness/traffic.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const name = 'store-capacity'
export const title = 'What each store carries'
/** Its figures are for planning, and change with what others measure. */
export const isForPlanning = true

const STORES = { 'halocksmith-file': 'a file', 'halocksmith-postgres': 'PostgreSQL', halocksmith: 'Redis' }
const TTL_MS = 30_000
const IN_FLIGHT = 64
const EFFORT = {
  // A lease is renewed after a third of it: a window has all renewals once.
  full: { processes: 4, locks: 10_000, waiters: 1_000, warmUpMs: 1_000, busyMs: 3_000, windowMs: 11_000, singleMs: 30_000 },
  quick: { processes: 2, locks: 1_000, waiters: 100, warmUpMs: 200, busyMs: 500, windowMs: 2_000, singleMs: 4_000 },
  tiny: { processes: 2, locks: 40, waiters: 10, warmUpMs: 20, busyMs: 50, windowMs: 50, singleMs: 50 },
}
const POLL_MS = 5
const MONTH_MS = 30 * 86_400_000
const WANTED = 'wanted'

/** @param {import('./index.mjs').Bench} bench */
export async function run(bench) {
  const effort = EFFORT[bench.effort]
  // As it is installed: a commit waits for the disk.
  const { present, notes, postgres } = await contendersOnPostgres(bench, Object.keys(STORES), { waitsForDisk: true })
  const measured = []
  for (const contender of present) {
    const counter = await requestsOf(contender, bench.server, postgres)
    measured.push({
      ...contender,
      ...(await measure(bench, contender, effort)),
      ...(await measureSingle(bench, contender, counter, effort)),
    })
  }
  const [locks, waiters] = [effort.locks, effort.waiters].map((count) => count.toLocaleString('en'))
  return {
    tables: [
      {
        title: `${effort.processes} processes, with leases of ${TTL_MS / 1_000} s. % of a core: of store and processes together.`,
        columns: [
          'locks in',
          `cycles a second, until ${cpus().length} cores are busy`,
          `${locks} locks held: % of a core`,
          `${waiters} claims that wait: % of a core`,
          'a month of one lock held: requests',
          'of one claim that waits: requests',
        ],
        rows: measured.map(({ id, cyclesPerSecond, heldPercent, waitingPercent, heldRequests, waitingRequests }) => {
          const store = STORES[/** @type {keyof typeof STORES} */ (id)]
          return [store, cyclesPerSecond, heldPercent, waitingPercent, heldRequests, waitingRequests]
        }),
      },
    ],
    figures: [],
    notes,
    numbers: { ...effort, contenders: measured },
  }
}

/**
 * @param {import('./index.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {typeof EFFORT.full} effort
 */
async function measure({ server, startWorkers }, contender, { processes, locks, waiters, warmUpMs, busyMs, windowMs }) {
  const workers = await startWorkers(new Array(processes).fill({ id: contender.id, url: placeOf(contender, server) }))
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
 * How often the server has been asked, by commands or statements.
 *
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {import('../../scripts/redis-server.mjs').RedisServer} server
 * @param {import('../harness/postgres-server.mjs').PostgresServer | undefined} postgres
 * @returns {Promise<() => Promise<number>>}
 */
async function requestsOf({ id, client, url }, server, postgres) {
  if (client === 'file') return async () => 0
  if (client === 'pg') return async () => (await postgres?.statementsIn(id)) ?? 0
  const locker = await connect(id, url ?? server.url)
  const inside = await commandsInScripts(server, async () => {
    const held = await locker.acquire(WANTED)
    const waiting = locker.acquire(WANTED)
    while ((await locker.waiting?.(WANTED)) === 0) await delay(POLL_MS)
    await held.release()
    await (await waiting).release()
  })
  await locker.close()
  const traffic = await Traffic.open(server, inside)
  const before = await traffic.look()
  return async () => (await traffic.since(before)).sent
}

/**
 * One lock that is held, and then one claim more that waits for it, each in a process of its own.
 *
 * @param {import('./index.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {() => Promise<number>} requests
 * @param {typeof EFFORT.full} effort
 */
async function measureSingle({ server, startWorkers }, contender, requests, { singleMs }) {
  const setup = { id: contender.id, url: placeOf(contender, server) }
  const [holder, other] = /** @type {import('../harness/workers.mjs').Worker[]} */ (await startWorkers([setup, setup]))
  const perMonth = async () => {
    const [startedMs, before] = [sharedNowMs(), await requests()]
    await delay(singleMs)
    return (((await requests()) - before) / (sharedNowMs() - startedMs)) * MONTH_MS
  }
  await holder?.call('hold', { prefix: WANTED, count: 1 })
  const heldRequests = await perMonth()
  await other?.call('wait', { first: 0, step: 1, count: 1 })
  const waitingRequests = (await perMonth()) - heldRequests
  await other?.stop()
  await holder?.stop()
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

/** @param {{ id: string, url: string }} setup */
export async function makeWorker({ id, url }) {
  const locker = await connect(id, url)
  /** @type {import('../contenders/index.mjs').Held[]} */
  let held = []
  return {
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
    // Everything ends with the process.
    close: () => {},
  }
}
