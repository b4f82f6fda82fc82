// @ts-check
/** Compares `halocksmith/lockfile` with proper-lockfile: the first lock of a process, cycles, concurrent calls, and stale locks. */
import { mkdirSync, utimesSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { entryPoint } from '../harness/packages.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { median } from '../harness/stats.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

export const stores = ['sqlite']
export const baseline = 'contender'

const PARAMS = {
  full: { starts: 21, rounds: 31, cycles: 100, takeovers: 600, processes: 6, burst: 200, crowd: 300 },
  tiny: { starts: 1, rounds: 1, cycles: 2, takeovers: 2, processes: 2, burst: 2, crowd: 2 },
}
const OPTIONS = { realpath: false, onCompromised() {} }
const RETRIES = { forever: true, minTimeout: 5, maxTimeout: 100, randomize: true }
const require = createRequire(import.meta.url)

/** @typedef {{ title: string, module: string, file: string }} Library */

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { starts, rounds, cycles, takeovers, processes, burst, crowd } = PARAMS[bench.scale]
  const libraries = bench.contenders.map(({ id, url, module, packageDir }) => {
    const dir = url.slice('file:'.length)
    mkdirSync(dir)
    return { title: id, module, packageDir, file: join(dir, 'data') }
  })
  const firstMs = await interleave(starts, libraries, async (library) => {
    const started = await bench.startWorkers([library])
    const [ms] = await callAll(started, 'lockFirst')
    await stopAll(started)
    return ms
  })
  const tables = [compare('Loading the library and taking one lock.', libraries, firstMs, { ms: (ms) => ms })]
  const workers = await bench.startWorkers(libraries)
  for (const method of ['lockSync', 'lock']) {
    await callAll(workers, 'cycle', { method, cycles: 10 * cycles })
    const cycleUs = await interleave(rounds, workers, (worker) => worker.call('cycle', { method, cycles }))
    tables.push(compare(`An uncontended cycle of \`${method}()\`.`, libraries, cycleUs, { 'p50 µs': (us) => us }))
  }
  const burstMs = await interleave(rounds, workers, (worker) => worker.call('callTogether', { count: burst }))
  tables.push(
    compare(`${burst} concurrent calls in one process, which do not wait.`, libraries, burstMs, { 'CPU ms': ({ cpuMs }) => cpuMs }),
  )
  const crowdMs = await interleave(Math.min(rounds, 5), workers, (worker) =>
    worker.call('callTogether', { count: crowd, retries: RETRIES }),
  )
  const columns = { ms: (/** @type {any} */ { ms }) => ms, 'CPU ms': (/** @type {any} */ { cpuMs }) => cpuMs }
  tables.push(compare(`${crowd} waiters in one process, until each has held the lock for 1 ms.`, libraries, crowdMs, columns))
  const rows = []
  for (const library of libraries) rows.push([library.title, await countFailedTakeovers(bench, library)])
  if (rows[0]?.[1] !== 0) throw new Error('halocksmith violated mutual exclusion')
  return [
    ...tables,
    { title: `${processes} processes find a stale lock.`, columns: ['', `rounds of ${takeovers} with several holders`], rows },
  ]
}

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {Library} library
 */
async function countFailedTakeovers(bench, library) {
  const { takeovers, processes } = PARAMS[bench.scale]
  const workers = await bench.startWorkers(new Array(processes).fill(library))
  let count = 0
  for (let round = 0; round < takeovers; round++) {
    mkdirSync(`${library.file}.lock`, { recursive: true })
    utimesSync(`${library.file}.lock`, 1e9, 1e9)
    if ((await callAll(workers, 'tryLock')).filter(Boolean).length > 1) count += 1
    await callAll(workers, 'release')
  }
  return count
}

/** @param {Library} library */
export function createWorker({ module, file }) {
  const path = module === 'halocksmith' ? fileURLToPath(entryPoint('./lockfile', 'require')) : require.resolve(module)
  /** @type {(() => Promise<void>) | undefined} */
  let release
  return {
    async lockFirst() {
      const startedMs = performance.now()
      await (await require(path).lock(file, OPTIONS))()
      return performance.now() - startedMs
    },
    /** @param {{ method: string, cycles: number }} task */
    async cycle({ method, cycles }) {
      const lock = require(path)[method]
      const samplesUs = []
      for (let i = 0; i < cycles; i++) {
        const startedMs = performance.now()
        await (await lock(file, OPTIONS))()
        samplesUs.push((performance.now() - startedMs) * 1_000)
      }
      return median(samplesUs)
    },
    /** @param {{ count: number, retries?: object }} task */
    async callTogether({ count, retries }) {
      const call = async () => {
        const end = await require(path).lock(file, { ...OPTIONS, retries })
        await delay(1)
        await end()
      }
      const [startedMs, before] = [performance.now(), process.cpuUsage()]
      await Promise.all(Array.from({ length: count }, () => call().catch((error) => error.code === 'ELOCKED' || Promise.reject(error))))
      const { user, system } = process.cpuUsage(before)
      return { ms: performance.now() - startedMs, cpuMs: (user + system) / 1_000 }
    },
    async tryLock() {
      release = await require(path)
        .lock(file, OPTIONS)
        .catch(() => undefined)
      return release !== undefined
    },
    release: async () => release?.(),
    async close() {},
  }
}
