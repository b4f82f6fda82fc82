// @ts-check
/** Measures the CPU time of a cycle in the process and in the server, for this build beside a baseline. Needs Linux. */
import { readdirSync, readFileSync } from 'node:fs'
import { BareRedis } from '../../scripts/servers/bare-redis.mjs'
import { runConcurrentCycles } from '../harness/concurrent-cycles.mjs'
import { BASELINE, entryPoint } from '../harness/packages.mjs'
import { interleave } from '../harness/rounds.mjs'
import { median } from '../harness/stats.mjs'
import { stopAll } from '../harness/workers.mjs'

/**
 * @typedef {import('../main.mjs').Bench} Bench
 * @typedef {{ processUs: number, serverUs: number }} Round
 */

export const stores = process.platform === 'linux' ? ['postgres', 'mysql', 'redis'] : []

/** Two processes of one build can differ by a few percent, so each build has several. */
const PARAMS = {
  full: { processes: 3, rounds: 60, roundMs: 150, warmUpMs: 2_000 },
  tiny: { processes: 1, rounds: 1, roundMs: 20, warmUpMs: 20 },
}
const LOADS = { 'one cycle at a time': 1, '64 cycles at once': 64 }

/** @param {Bench} bench */
export async function run(bench) {
  const rows = await measureLoads(bench, '')
  if (bench.store.name === 'redis') {
    const admin = await BareRedis.connect({ port: Number(new URL(await bench.store.createUrl('')).port) })
    await admin.command('CONFIG', 'SET', 'maxmemory', '1gb')
    await admin.command('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru')
    await admin.command('FLUSHALL')
    admin.close()
    rows.push(...(await measureLoads(bench, ', on a server that evicts')))
  }
  const title = `CPU time of a cycle. Each ratio is the median of this build ÷ ${BASELINE.title} over the rounds.`
  return [{ title, columns: ['', 'process µs', 'process ratio', 'server µs', 'server ratio'], rows }]
}

/**
 * @param {Bench} bench
 * @param {string} suffix of the rows' titles
 */
async function measureLoads(bench, suffix) {
  const { processes, rounds, roundMs, warmUpMs } = PARAMS[bench.scale]
  const url = await bench.store.createUrl('cpu')
  const groups = await Promise.all(
    [entryPoint('.'), BASELINE.entryUrl].map((entryUrl, build) =>
      bench.startWorkers(Array.from({ length: processes }, (_, index) => ({ id: `${build}.${index}`, url, entryUrl }))),
    ),
  )

  /** @type {(string | number)[][]} */
  const rows = []
  for (const [title, inFlight] of Object.entries(LOADS)) {
    for (const worker of groups.flat()) await worker.call('run', { inFlight, durationMs: warmUpMs })
    const [current = [], baseline = []] = await interleave(rounds, groups, async (group, round) => {
      const serverBeforeUs = readCpuUs(bench.store.pids)
      const worker = /** @type {(typeof group)[number]} */ (group[round % processes])
      const { cycles, clientCpuMs } = await worker.call('run', { inFlight, durationMs: roundMs })
      return { processUs: (1_000 * clientCpuMs) / cycles, serverUs: (readCpuUs(bench.store.pids) - serverBeforeUs) / cycles }
    })
    const summarize = (/** @type {keyof Round} */ key) => [
      median(current.map((round) => round[key])),
      median(current.map((round, index) => round[key] / (baseline[index]?.[key] ?? Number.NaN))),
    ]
    rows.push([title + suffix, ...summarize('processUs'), ...summarize('serverUs')])
  }
  await stopAll(groups.flat())
  return rows
}

/**
 * Returns the CPU time of these processes, with their threads and descendants.
 *
 * @param {readonly (number | string)[]} pids
 * @returns {number}
 */
function readCpuUs(pids) {
  const threads = pids.flatMap((pid) => readOrEmpty(() => readdirSync(`/proc/${pid}/task`)).map((id) => `/proc/${pid}/task/${id}`))
  const readWords = (/** @type {string} */ path) => readOrEmpty(() => readFileSync(path, 'utf8').match(/\d+/g) ?? [])
  const timesUs = threads.map(
    (thread) => Number(readWords(`${thread}/schedstat`)[0] ?? 0) / 1_000 + readCpuUs(readWords(`${thread}/children`)),
  )
  return timesUs.reduce((sum, us) => sum + us, 0)
}

/** A thread or a child process can end at any time. @param {() => string[]} read */
function readOrEmpty(read) {
  try {
    return read()
  } catch {
    return []
  }
}

/** @param {{ id: string, url: string, entryUrl: string }} build */
export async function createWorker({ id, url, entryUrl }) {
  /** @type {typeof import('../../src/index.js')} */
  const { createLocksmith } = await import(entryUrl)
  const locksmith = createLocksmith({ url })
  /** @type {import('../contenders/index.mjs').Locker} */
  const locker = { acquire: (name) => locksmith.acquire(name), close: () => locksmith.close() }
  return {
    /** @param {{ inFlight: number, durationMs: number }} load */
    async run({ inFlight, durationMs }) {
      const { cycles, clientCpuMs } = await runConcurrentCycles(locker, id, inFlight, durationMs)
      return { cycles, clientCpuMs }
    },
    close: locker.close,
  }
}
