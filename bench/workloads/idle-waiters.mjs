// @ts-check
/** What it costs the server that many wait for a name that nobody releases. */
import { contenders } from '../contenders/index.mjs'
import { DRAIN_MS, watchIdle } from '../harness/idle.mjs'
import { NONE } from '../harness/table.mjs'

export { makeWorker } from '../harness/idle.mjs'

export const name = 'idle-waiters'
export const title = 'Waiters on a name that stays held'

const CONTENDERS = ['halocksmith', 'halocksmith-ioredis', 'redlock', 'redlock-tuned', 'redis-semaphore', 'redis-semaphore-tuned']
CONTENDERS.push('simple-redis-mutex', 'redlock-universal', 'verrou')
/** Those that have a figure, and what is said of it. */
const OURS = { halocksmith: '', 'halocksmith-ioredis': ', on ioredis' }
const LIMIT = 6
const EFFORT = {
  // A lease of 30 s is renewed every 10 s. Those that ask again and again need not be watched for so long.
  full: { processes: 8, waiters: 1_000, windowMs: 22_000, othersWindowMs: 3_000, ids: CONTENDERS },
  quick: { processes: 8, waiters: 1_000, windowMs: 1_500, othersWindowMs: 500, ids: CONTENDERS.slice(0, 1) },
  tiny: { processes: 2, waiters: 40, windowMs: 100, othersWindowMs: 100, ids: CONTENDERS.slice(0, 1) },
}
/** Those that do something once in ten seconds only, if at all. */
const SELDOM = ['halocksmith', 'halocksmith-ioredis', 'simple-redis-mutex']

/** @param {import('./index.mjs').Bench} bench */
export async function run(bench) {
  const { processes, waiters, windowMs, othersWindowMs, ids } = EFFORT[bench.effort]
  const { present, notes } = await contenders(ids)
  /** @type {(import('../contenders/index.mjs').Contender & Awaited<ReturnType<typeof watchIdle>>)[]} */
  const measured = []
  for (const contender of present) {
    const crowd = { processes, waiters, windowMs: SELDOM.includes(contender.id) ? windowMs : othersWindowMs }
    measured.push({ ...contender, ...(await watchIdle(bench, contender, crowd)) })
  }
  const rows = measured.map((one) => {
    const { windowS, sentPerSecond, insidePerSecond, errorsPerSecond, serverCpuPercent, clientCpuPercent, drainedMs, jain } = one
    const drained = drainedMs ?? NONE
    return [one.title, windowS, sentPerSecond, insidePerSecond, errorsPerSecond, serverCpuPercent, clientCpuPercent, drained, jain]
  })
  const columns = ['', 'seconds', 'commands/s', 'inside scripts, /s', 'errors/s', 'server CPU %', 'client CPU %']
  columns.push('ms from the release until all had it', 'Jain index then')
  const many = waiters.toLocaleString('en')
  const what = `${many} waiters on one held name, all commands`
  const figures = Object.entries(OURS).flatMap(([id, how]) => {
    const one = measured.find((other) => other.id === id)
    return one === undefined ? [] : [{ what: what + how, measured: one.sentPerSecond, limit: LIMIT, unit: 'a second' }]
  })
  const explained = `${many} waiters in ${processes} processes; the renewals of the holder included. \`-\`: not all had it after ${DRAIN_MS / 1_000} s.`
  return {
    tables: [{ title: explained, columns, rows }],
    figures,
    notes,
    numbers: { waiters, contenders: measured },
  }
}
