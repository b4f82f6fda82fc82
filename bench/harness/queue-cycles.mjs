// @ts-check
/** Claims that release one lock as soon as they get it and request it again, so that its queue keeps its length. */
import { setTimeout as delay } from 'node:timers/promises'
import { connect, getHalocksmith, withEmptyStore } from '../contenders/index.mjs'
import { sharedNowMs, waitAtMost } from './clock.mjs'
import { checkExclusion, collectAcquisitions } from './contention.mjs'
import { callAll, stopAll } from './workers.mjs'

/** @typedef {import('./workers.mjs').Worker} Worker */

/**
 * @typedef {object} Queue
 * @property {number} processes
 * @property {number} claims a multiple of `processes`
 * @property {boolean} sharesLocksmith whether the claims of a process use one locksmith. Each has its own queue slot in either case
 * @property {number} timeoutMs for the whole measurement
 */

const POLL_MS = 200

/**
 * Runs a measurement in new processes on an empty store. Throws if a request fails or mutual exclusion is violated.
 *
 * @template Result
 * @param {import('../main.mjs').Bench} bench
 * @param {Queue} queue
 * @param {(workers: Worker[]) => Promise<Result>} measure
 * @returns {Promise<Result | undefined>} undefined after a timeout
 */
export async function withQueueWorkers(bench, { processes, claims, sharesLocksmith, timeoutMs }, measure) {
  const factory = sharesLocksmith ? 'connectWithoutHandoff' : 'connect'
  const contender = await withEmptyStore(bench, { ...getHalocksmith(bench), factory })
  const workers = await bench.startWorkers(new Array(processes).fill({ contender, claims: claims / processes, sharesLocksmith }))
  const measureAndCheck = async () => {
    const result = await measure(workers)
    checkExclusion(contender.id, collectAcquisitions(await callAll(workers, 'getSamples')))
    return result
  }
  const result = await waitAtMost(timeoutMs, measureAndCheck())
  await stopAll(workers)
  return result
}

/**
 * Holds the lock until all claims are in the store's queue, and then lets them cycle for `warmUpMs`.
 *
 * @param {readonly Worker[]} workers
 * @param {number} claims of all workers
 * @param {number} warmUpMs
 */
export async function fillQueue(workers, claims, warmUpMs) {
  const holder = /** @type {Worker} */ (workers[0])
  await holder.call('hold')
  await callAll(workers, 'startClaims')
  while ((await holder.call('countWaiters')) < claims) await delay(POLL_MS)
  await holder.call('release')
  await delay(warmUpMs)
}

/**
 * Counts the acquisitions while `during` runs.
 *
 * @param {readonly Worker[]} workers
 * @param {() => Promise<unknown>} during
 */
export async function countCycles(workers, during) {
  const count = async () => (await callAll(workers, 'getCycles')).reduce((sum, cycles) => sum + cycles, 0)
  const [before, startedMs] = [await count(), sharedNowMs()]
  await during()
  return { cycles: (await count()) - before, elapsedMs: sharedNowMs() - startedMs }
}

/**
 * The claims run until the process exits, so the worker has no `close`.
 *
 * @param {{ contender: import('../contenders/index.mjs').Contender, claims: number, sharesLocksmith: boolean }} setup
 */
export async function createWorker({ contender, claims, sharesLocksmith }) {
  const shared = await connect(contender)
  // On Redis, all contenders use one database.
  const name = `queued ${contender.id}`
  /** @type {import('../contenders/index.mjs').LockHandle | undefined} */
  let held
  /** @type {number[]} */
  const samples = []
  let cycles = 0
  const runClaim = async (/** @type {number} */ claim) => {
    const locker = sharesLocksmith ? shared : await connect(contender)
    for (;;) {
      const requestedAtMs = sharedNowMs()
      const lock = await locker.acquire(name)
      const acquiredAtMs = sharedNowMs()
      cycles++
      samples.push(claim, requestedAtMs, acquiredAtMs, sharedNowMs(), lock.fencingToken ?? 0)
      await lock.release()
    }
  }
  return {
    async hold() {
      held = await shared.acquire(name)
    },
    async release() {
      await held?.release()
    },
    startClaims() {
      // A rejection ends the process, which fails the run.
      for (let claim = 0; claim < claims; claim++) void runClaim(claim)
    },
    // The query can time out while the claims arrive. The caller polls.
    countWaiters: () => shared.countWaiters?.(name).catch(() => 0),
    getCycles: () => cycles,
    getSamples: () => ({ samples: Float64Array.from(samples) }),
  }
}
