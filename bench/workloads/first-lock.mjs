// @ts-check
/** Measures running processes that take their first lock together in an empty directory, like the workers of a build or a cluster. */
import { mkdir } from 'node:fs/promises'
import { connect, withEmptyStore } from '../contenders/index.mjs'
import { sharedNowMs, waitAtMost } from '../harness/clock.mjs'
import { checkExclusion, collectAcquisitions } from '../harness/contention.mjs'
import { compare, interleave } from '../harness/rounds.mjs'
import { callAll, stopAll } from '../harness/workers.mjs'

/** @typedef {import('../contenders/index.mjs').Contender} Contender */

export const stores = ['sqlite']
export const baseline = 'contender'

const TIMEOUT_MS = 30_000
const PARAMS = {
  full: { rounds: 3, few: 16, many: 64 },
  tiny: { rounds: 1, few: 2, many: 3 },
}
const WITH_RETRIES = { title: 'proper-lockfile, 10-100 ms retries', factory: 'connectWithRetries' }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { rounds, few, many } = PARAMS[bench.scale]
  const contenders = bench.contenders.map((contender) =>
    contender.id === 'proper-lockfile' ? { ...contender, ...WITH_RETRIES } : contender,
  )
  const results = await interleave(rounds, contenders, async (contender) => ({
    fewMs: await measureMs(bench, contender, few),
    manyMs: await measureMs(bench, contender, many),
  }))
  return [
    compare('Running processes take their first lock together.', contenders, results, {
      [`${many} processes, ms`]: ({ manyMs }) => manyMs,
      [`${few} processes, ms`]: ({ fewMs }) => fewMs,
      [`${many} ÷ ${few}`]: ({ fewMs, manyMs }) => manyMs / fewMs,
    }),
  ]
}

/**
 * Returns the time until each process has acquired and released the lock, or NaN after a timeout.
 *
 * @param {import('../main.mjs').Bench} bench
 * @param {Contender} contender
 * @param {number} processes
 */
async function measureMs(bench, contender, processes) {
  const setup = await withEmptyStore(bench, contender)
  await mkdir(setup.url.slice('file:'.length))
  const workers = await bench.startWorkers(new Array(processes).fill(setup))
  const startedMs = sharedNowMs()
  const results = await waitAtMost(TIMEOUT_MS, callAll(workers, 'cycle'))
  const elapsedMs = sharedNowMs() - startedMs
  await stopAll(workers)
  if (results === undefined) return Number.NaN
  checkExclusion(contender.id, collectAcquisitions(results))
  return elapsedMs
}

/** @param {Contender} contender */
export async function createWorker(contender) {
  const locker = await connect(contender)
  return {
    async cycle() {
      const requestedAtMs = sharedNowMs()
      const lock = await locker.acquire('first')
      const acquiredAtMs = sharedNowMs()
      const samples = Float64Array.of(0, requestedAtMs, acquiredAtMs, sharedNowMs(), lock.fencingToken ?? 0)
      await lock.release()
      return { samples }
    },
    close: () => locker.close(),
  }
}
