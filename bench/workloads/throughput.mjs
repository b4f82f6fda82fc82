// @ts-check
/** How many cycles one process gets done when nobody else wants the names, many at once. */
import { connect, contenders } from '../contenders/index.mjs'
import { measuredOnly, ratio } from '../harness/compare.mjs'
import { fly } from '../harness/flight.mjs'
import { interleave } from '../harness/rounds.mjs'
import { mediansOf, percentile } from '../harness/stats.mjs'
import { commandsInScripts, Traffic } from '../harness/traffic.mjs'
import { callAll } from '../harness/workers.mjs'

export const name = 'throughput'
export const title = 'Uncontended cycles, many in flight'

const QUICK = ['raw', 'halocksmith', 'raw-ioredis', 'raw-ioredis-pipelining', 'halocksmith-ioredis', 'redlock', 'redis-semaphore']
const OTHERS = ['redlock-universal-node-redis', 'simple-redis-mutex', 'redlock-universal', 'verrou']
const CONTENDERS = [...QUICK, 'raw-defaults', ...OTHERS]
/** One command for each operation, which the client puts into few packets. @type {Readonly<Record<string, string>>} */
const PIPELINING = { 'node-redis': 'raw', ioredis: 'raw-ioredis-pipelining' }
/** node-redis packs commands as we do; an ioredis that was not asked for pipelining does not. @type {Readonly<Record<string, number>>} */
const AT_LEAST = { 'node-redis': 0.6, ioredis: 1.3 }
const CPU_LIMIT = 0.35
const SERVER_LIMIT_US = 5
/** The figures are of the largest. */
const MOST = 256
const EFFORT = {
  full: { rounds: 7, roundMs: 300, warmUpMs: 1_000, flights: [64, MOST], ids: CONTENDERS },
  quick: { rounds: 3, roundMs: 100, warmUpMs: 300, flights: [MOST], ids: QUICK },
  tiny: { rounds: 1, roundMs: 20, warmUpMs: 20, flights: [MOST], ids: QUICK },
}
/** A process that stood still is slow at first. */
const REWARM_MS = 30

/** @typedef {ReturnType<typeof roundOf>} Round */
/** @typedef {import('../contenders/index.mjs').Contender & { inFlight: number } & ReturnType<typeof typical>} Measured */

/** @param {import('./index.mjs').Bench} bench */
export async function run({ server, effort, startWorkers }) {
  const { rounds, roundMs, warmUpMs, flights, ids } = EFFORT[effort]
  const { present, notes } = await contenders(ids)
  const workers = await startWorkers(present.map(({ id }) => ({ id, url: server.url })))
  await callAll(workers, 'fly', { inFlight: MOST, durationMs: warmUpMs })
  const crews = []
  for (const worker of workers) {
    const inside = await commandsInScripts(server, () => worker.call('fly', { inFlight: MOST, durationMs: 1 }))
    crews.push({ worker, traffic: await Traffic.open(server, inside) })
  }
  /** @type {Measured[]} */
  const all = []
  for (const inFlight of flights) {
    const measured = await interleave(rounds, crews, async ({ worker, traffic }) => {
      await worker.call('fly', { inFlight, durationMs: Math.min(REWARM_MS, roundMs) })
      const before = await traffic.look()
      const flight = await worker.call('fly', { inFlight, durationMs: roundMs })
      return roundOf(flight, await traffic.since(before))
    })
    all.push(...present.map((contender, i) => ({ ...contender, inFlight, ...typical(measured[i] ?? []) })))
  }
  for (const { traffic } of crews) traffic.close()
  return { ...report(all, flights), notes, numbers: { rounds, roundMs, contenders: all } }
}

/**
 * @param {import('../harness/flight.mjs').Flight} flight
 * @param {import('../harness/traffic.mjs').Spent} spent
 */
function roundOf({ cycles, tookMs, clientCpuMs, durationsMs }, { sent, serverCpuMs, executingUs }) {
  return {
    cyclesPerSecond: cycles / (tookMs / 1_000),
    p50Ms: percentile(durationsMs, 0.5),
    longestMs: percentile(durationsMs, 1),
    commandsPerCycle: sent / cycles,
    clientCpuUs: (clientCpuMs / cycles) * 1_000,
    serverCpuUs: (serverCpuMs / cycles) * 1_000,
    executingUs: executingUs / cycles,
  }
}

/** @param {readonly Round[]} rounds */
function typical(rounds) {
  return {
    ...mediansOf(rounds, ['cyclesPerSecond', 'p50Ms', 'longestMs', 'commandsPerCycle', 'clientCpuUs', 'serverCpuUs', 'executingUs']),
    rounds,
  }
}

/**
 * @param {readonly Measured[]} all
 * @param {readonly number[]} flights
 */
function report(all, flights) {
  const find = (/** @type {string | undefined} */ id, /** @type {number} */ inFlight) =>
    all.find((one) => one.id === id && one.inFlight === inFlight)
  const columns = ['', 'cycles/s', '× raw, pipelined', 'commands a cycle', 'p50 ms', 'longest ms', 'client CPU µs', 'server CPU µs']
  columns.push('of it in commands µs')
  const tables = flights.map((inFlight) => {
    const rows = all.flatMap((one) => {
      if (one.inFlight !== inFlight) return []
      const timesRaw = ratio(one, find(PIPELINING[one.client], inFlight), (round) => round.cyclesPerSecond)
      const { title: who, cyclesPerSecond, commandsPerCycle, p50Ms, longestMs, clientCpuUs, serverCpuUs, executingUs } = one
      return [[who, cyclesPerSecond, timesRaw, commandsPerCycle, p50Ms, longestMs, clientCpuUs, serverCpuUs, executingUs]]
    })
    return { title: `${inFlight} in flight; each on a name that nobody else wants, so nobody waits for another.`, columns, rows }
  })
  const semaphore = find('redis-semaphore', MOST)
  const figures = [find('halocksmith', MOST), find('halocksmith-ioredis', MOST)].flatMap((ours) => {
    if (ours === undefined) return []
    const raw = find(PIPELINING[ours.client], MOST)
    const speed = ratio(ours, raw, (round) => round.cyclesPerSecond)
    const cpu = ratio(ours, semaphore, (round) => round.clientCpuUs)
    const what = `${MOST} in flight on ${ours.client}:`
    return [
      { what: `${what} cycles/s against the raw limit, pipelined`, measured: speed, atLeast: AT_LEAST[ours.client], unit: '×' },
      { what: `${what} client CPU of a cycle against redis-semaphore`, measured: cpu, limit: CPU_LIMIT, unit: '×' },
      { what: `${what} time of a cycle in commands on the server`, measured: ours.executingUs, limit: SERVER_LIMIT_US, unit: 'µs' },
    ]
  })
  return { tables, figures: measuredOnly(figures) }
}

/** @param {{ id: string, url: string }} setup */
export async function makeWorker({ id, url }) {
  const locker = await connect(id, url)
  return {
    fly: (/** @type {{ inFlight: number, durationMs: number }} */ { inFlight, durationMs }) => fly(locker, id, inFlight, durationMs),
    close: () => locker.close(),
  }
}
