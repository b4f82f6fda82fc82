// @ts-check
/** How long one acquire and release takes when nobody else wants the name, one at a time. */
import { contenders } from '../contenders/index.mjs'
import { fastestOn, measuredOnly, ratio } from '../harness/compare.mjs'
import { compareLoneCycles } from '../harness/lone-cycles.mjs'

export { makeWorker } from '../harness/one-by-one.mjs'

export const name = 'latency'
export const title = 'Uncontended cycle, one at a time'

const QUICK = ['raw', 'halocksmith', 'simple-redis-mutex', 'raw-ioredis', 'halocksmith-ioredis', 'redlock', 'redis-semaphore']
const CONTENDERS = [...QUICK, 'raw-defaults', 'redlock-universal-node-redis', 'redlock-universal', 'verrou']
const CLIENTS = /** @type {const} */ (['node-redis', 'ioredis'])
/** Against the fastest other library on the same client. */
const LIMITS = { 'node-redis': 1, ioredis: 1.4 }
const SERVER_LIMIT_US = 8
const EFFORT = {
  full: { rounds: 11, cycles: 2_000, warmUpMs: 1_500, ids: CONTENDERS },
  quick: { rounds: 3, cycles: 400, warmUpMs: 300, ids: QUICK },
  tiny: { rounds: 2, cycles: 20, warmUpMs: 20, ids: CONTENDERS },
}
/** @typedef {import('../harness/lone-cycles.mjs').Measured} Measured */

/** @param {import('./index.mjs').Bench} bench */
export async function run(bench) {
  const { ids, ...effort } = EFFORT[bench.effort]
  const { present, notes } = await contenders(ids)
  const { all, notes: more } = await compareLoneCycles(bench, present, effort)
  return { ...report(all), notes: [...notes, ...more], numbers: { rounds: effort.rounds, cycles: effort.cycles, contenders: all } }
}

const p50 = (/** @type {{ p50Us: number }} */ { p50Us }) => p50Us

/** @param {readonly Measured[]} all */
function report(all) {
  const rawOf = (/** @type {string} */ client) => all.find((one) => one.kind === 'raw' && one.client === client)
  const rows = all.map((one) => {
    const { p50Us, p99Us, longestMs, commandsPerCycle, clientCpuUs, serverCpuUs, executingUs } = one
    return [
      one.title,
      one.client,
      p50Us,
      ratio(one, rawOf(one.client), p50),
      p99Us,
      longestMs,
      commandsPerCycle,
      clientCpuUs,
      serverCpuUs,
      executingUs,
    ]
  })
  const columns = ['a cycle is acquire + release', 'client', 'p50 µs', 'p50 × raw', 'p99 µs', 'longest ms', 'commands a cycle']
  columns.push('client CPU µs', 'server CPU µs', 'of it in commands µs')
  const figures = CLIENTS.flatMap((client) => {
    const ours = all.find((one) => one.kind === 'ours' && one.client === client)
    const fastest = fastestOn(client, all)
    const what = `uncontended cycle on ${client}`
    return [
      { what: `${what}, p50 against ${fastest?.title}`, measured: ratio(ours, fastest, p50), limit: LIMITS[client], unit: '×' },
      {
        what: `${what}, time in its commands on the server`,
        measured: ours?.executingUs ?? Number.NaN,
        limit: SERVER_LIMIT_US,
        unit: 'µs',
      },
    ]
  })
  return { tables: [{ title: 'Client and server on one core.', columns, rows }], figures: measuredOnly(figures) }
}
