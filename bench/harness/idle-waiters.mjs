// @ts-check
/** Measures the cost of many waiters while a lock stays held, and how fast the queue drains after its release. */
import { setTimeout as delay } from 'node:timers/promises'
import { connect } from '../contenders/index.mjs'
import { sharedNowMs } from './clock.mjs'
import { contend } from './contention.mjs'
import { metered } from './stores.mjs'
import { callAll, stopAll } from './workers.mjs'

/** The maximum time for all waiters to reach the store. */
const ENQUEUE_TIMEOUT_MS = 20_000
/** A fixed delay for libraries that cannot count their waiters. */
const ENQUEUE_FALLBACK_MS = 1_000
const POLL_MS = 50
/** All waiters are queued once the store reports the same count this many times in a row. */
const STABLE_POLLS = 6
/** How long after the release acquisitions are counted. */
export const DRAIN_MS = 4_000

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {{ processes: number, waiters: number, windowMs: number }} params
 */
export async function measureIdleWaiters({ store, startWorkers }, contender, { processes, waiters, windowMs }) {
  const workers = await startWorkers(new Array(processes + 1).fill({ contender, name: `${waiters} waiters of ${contender.id}` }))
  const [holder, ...waiterProcesses] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  const meter = await store.meter(async () => {
    await callAll(waiterProcesses, 'probe')
    await holder.call('hold')
    await callAll(waiterProcesses, 'wait', waiters / processes)
    // The waiters of one locksmith share a queue slot.
    await waitUntilQueued(holder, processes)
  })
  const { requests, elapsedMs, cpuMs } = await metered(meter, async () => {
    const sumCpuMs = async () => (await callAll(waiterProcesses, 'cpuMs')).reduce((sum, ms) => sum + ms, 0)
    const [cpuBeforeMs, startedMs] = [await sumCpuMs(), sharedNowMs()]
    await delay(windowMs)
    return { cpuMs: (await sumCpuMs()) - cpuBeforeMs, elapsedMs: sharedNowMs() - startedMs }
  })
  const releasedAtMs = await holder.call('release')
  /** @type {number[]} */
  const acquiredAtMs = (await callAll(waiterProcesses, 'drain')).flat()
  if (Math.min(...acquiredAtMs) < releasedAtMs) throw new Error(`${contender.id}: a waiter acquired the lock while it was held`)
  await stopAll(workers)
  return {
    requestsPerSecond: (requests / elapsedMs) * 1_000,
    clientCpuPercent: (cpuMs / elapsedMs) * 100,
    drainedMs: acquiredAtMs.length === waiters ? Math.max(...acquiredAtMs) - releasedAtMs : undefined,
  }
}

/**
 * @param {import('./workers.mjs').Worker} holder
 * @param {number} queued
 */
async function waitUntilQueued(holder, queued) {
  const endMs = sharedNowMs() + ENQUEUE_TIMEOUT_MS
  for (let stablePolls = 0, previous = 0; stablePolls < STABLE_POLLS && sharedNowMs() < endMs; await delay(POLL_MS)) {
    const waiting = await holder.call('countWaiters')
    if (Number.isNaN(waiting)) return delay(ENQUEUE_FALLBACK_MS)
    stablePolls = waiting >= queued && waiting === previous ? stablePolls + 1 : 0
    previous = waiting
  }
}

/** @param {{ contender: import('../contenders/index.mjs').Contender, name: string }} setup */
export async function createWorker({ contender, name }) {
  const locker = await connect(contender)
  /** @type {import('../contenders/index.mjs').LockHandle | undefined} */
  let held
  let isFinished = false
  /** @type {Promise<void>[]} */
  let claims = []
  /** @type {number[]} */
  const acquiredAtMs = []
  const claim = async () => {
    while (!isFinished) {
      try {
        const lock = await locker.acquire(name)
        acquiredAtMs.push(sharedNowMs())
        await lock.release()
        return
      } catch {
        // Most libraries fail after a few attempts. An application that needs the lock retries.
        await delay(0)
      }
    }
  }
  return {
    probe: () => contend(locker, { name: `probe of ${name}`, claims: 2, workMs: 1, durationMs: 100 }),
    async hold() {
      held = await locker.acquire(name)
    },
    wait(/** @type {number} */ count) {
      claims = Array.from({ length: count }, claim)
    },
    countWaiters: () => locker.countWaiters?.(name) ?? Number.NaN,
    cpuMs() {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1_000
    },
    async release() {
      const releasedAtMs = sharedNowMs()
      await held?.release()
      return releasedAtMs
    },
    async drain() {
      await Promise.race([Promise.all(claims), delay(DRAIN_MS)])
      isFinished = true
      return acquiredAtMs
    },
    close: () => locker.close(),
  }
}
