// @ts-check
/** How long one acquire and release takes when nobody else wants the name and the server is as far away as another machine. */
import { BareRedis } from '../../scripts/bare-redis.mjs'
import { contenders } from '../contenders/index.mjs'
import { fastestOn, measuredOnly, ratio } from '../harness/compare.mjs'
import { openNetwork } from '../harness/network.mjs'
import { makeWorker as makeCycler } from '../harness/one-by-one.mjs'
import { keepOnOneCore } from '../harness/one-core.mjs'
import { interleave } from '../harness/rounds.mjs'
import { mediansOf, percentile } from '../harness/stats.mjs'
import { stopAll } from '../harness/workers.mjs'

export const name = 'network'
export const title = 'Uncontended cycle with a network between'

const QUICK = ['raw', 'halocksmith', 'simple-redis-mutex', 'raw-ioredis', 'halocksmith-ioredis', 'redlock', 'redis-semaphore']
const CONTENDERS = [...QUICK, 'redlock-universal-node-redis', 'redlock-universal', 'verrou']
/** Each way: what servers in one data centre have between them. */
const DELAY_MS = 0.25
const LIMIT = 1.08
const EFFORT = {
  full: { rounds: 7, cycles: 300, warmUpMs: 1_000, ids: CONTENDERS },
  quick: { rounds: 3, cycles: 50, warmUpMs: 150, ids: QUICK },
  tiny: { rounds: 1, cycles: 10, warmUpMs: 20, ids: QUICK },
}
/** They take turns after so many cycles; a process that stood still is slow at first, and some before are not counted. */
const SLICE = 50
const REWARM_CYCLES = 5

/** What a worker is, beside a contender. */
const NETWORK = 'network'
const PING = 'ping'
const PING_TITLE = 'PING, one round trip'

/** @typedef {{ p10Us: number, p50Us: number, p90Us: number, p99Us: number }} Round */
/** @typedef {import('../contenders/index.mjs').Contender & ReturnType<typeof typical>} Measured */

/** @param {import('./index.mjs').Bench} bench */
export async function run({ server, effort, startWorkers }) {
  const { rounds, cycles, warmUpMs, ids } = EFFORT[effort]
  const { present, notes } = await contenders(ids)
  const [network] = /** @type {[import('../harness/workers.mjs').Worker]} */ (
    await startWorkers([{ id: NETWORK, port: server.port, delayMs: DELAY_MS }])
  )
  const [url] = await network.call('urls')
  const workers = await startWorkers([PING, ...present.map(({ id }) => id)].map((id) => ({ id, url })))
  // What delays looks at the clock all the time: it needs a core for itself, or client and server would wait for it.
  notes.push(...(await keepOnOneCore([server.pid, ...workers.map(({ pid }) => pid)], [network.pid])))
  for (const worker of workers) await worker.call('warmUp', warmUpMs)
  /** @type {Round[][]} */
  const measured = workers.map(() => [])
  for (let round = 0; round < rounds; round++) {
    const slices = await interleave(Math.ceil(cycles / SLICE), workers, async (worker) => {
      await worker.call('measure', REWARM_CYCLES)
      const { durationsMs } = await worker.call('measure', Math.min(SLICE, cycles))
      return [...durationsMs]
    })
    slices.forEach((of, i) => measured[i]?.push(roundOf(of.flat())))
  }
  // Before the network: who is cut off complains.
  await stopAll(workers)
  const ping = typical(measured[0] ?? [])
  const all = present.map((contender, i) => ({ ...contender, ...typical(measured[i + 1] ?? []) }))
  return { ...report(ping, all), notes, numbers: { delayMs: DELAY_MS, rounds, cycles, ping, contenders: all } }
}

/** @param {readonly number[]} durationsMs */
function roundOf(durationsMs) {
  const [p10Us = 0, p50Us = 0, p90Us = 0, p99Us = 0] = [0.1, 0.5, 0.9, 0.99].map((q) => percentile(durationsMs, q) * 1_000)
  return { p10Us, p50Us, p90Us, p99Us }
}

/** @param {readonly Round[]} rounds */
function typical(rounds) {
  return { ...mediansOf(rounds, ['p10Us', 'p50Us', 'p90Us', 'p99Us']), rounds }
}

const p50 = (/** @type {{ p50Us: number }} */ { p50Us }) => p50Us

/**
 * @param {ReturnType<typeof typical>} ping
 * @param {readonly Measured[]} all
 */
function report(ping, all) {
  const rows = [{ title: PING_TITLE, client: '', ...ping }, ...all].map((one) => {
    return [one.title, one.client, one.p50Us, ratio(one, ping, p50), one.p10Us, one.p90Us, one.p99Us]
  })
  const columns = ['a cycle is acquire + release', 'client', 'p50 µs', 'p50 × PING', 'p10 µs', 'p90 µs', 'p99 µs']
  const figures = /** @type {const} */ (['node-redis', 'ioredis']).map((client) => {
    const ours = all.find((one) => one.kind === 'ours' && one.client === client)
    const fastest = fastestOn(client, all)
    const what = `uncontended cycle on ${client}, ${DELAY_MS} ms each way, p50 against ${fastest?.title}`
    return { what, measured: ratio(ours, fastest, p50), limit: LIMIT, unit: '×' }
  })
  const explained = `${DELAY_MS} ms each way between client and server. The spread of PING is that of what delays it.`
  return { tables: [{ title: explained, columns, rows }], figures: measuredOnly(figures) }
}

/** @param {{ id: string, url: string, port: number, delayMs: number }} setup */
export async function makeWorker({ id, url, port, delayMs }) {
  if (id === PING) return makePinger(url)
  if (id !== NETWORK) return makeCycler({ id, url })
  const { urls, close } = await openNetwork([port], delayMs)
  return { urls: () => urls, close }
}

/** @param {string} url */
async function makePinger(url) {
  const redis = await BareRedis.connect({ port: Number(new URL(url).port) })
  const measure = async (/** @type {number} */ count) => {
    const durationsMs = new Float64Array(count)
    for (let i = 0; i < count; i++) {
      const startedMs = performance.now()
      await redis.command('PING')
      durationsMs[i] = performance.now() - startedMs
    }
    return { durationsMs }
  }
  return {
    measure,
    async warmUp(/** @type {number} */ ms) {
      for (const endMs = performance.now() + ms; performance.now() < endMs; ) await measure(1)
    },
    close: () => redis.close(),
  }
}
