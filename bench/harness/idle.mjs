// @ts-check
/** What many waiters cost while a name stays held, and how soon all have had the lock after its release. */
import { setTimeout as delay } from 'node:timers/promises'
import { connect } from '../contenders/index.mjs'
import { sharedNowMs } from './clock.mjs'
import { contend } from './contention.mjs'
import { metered } from './stores.mjs'
import { callAll, stopAll } from './workers.mjs'

/** The longest wait for all waiters to reach the store. */
const SETTLE_MS = 20_000
/** The wait where the store can't tell how many waiters it has. */
const BLIND_SETTLE_MS = 1_000
const POLL_MS = 50
/** All have arrived when the store reports the same number this many times in a row. */
const SAME_POLLS = 6
/** How long after the release waiters are counted as they get the lock. */
export const DRAIN_MS = 4_000

/**
 * @param {import('../main.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {{ processes: number, waiters: number, queued: number, windowMs: number }} crowd `queued`: how many of the waiters the store
 *   will know; those of one locksmith share a place in the queue
 */
export async function watchIdle({ store, startWorkers }, contender, { processes, waiters, queued, windowMs }) {
  const workers = await startWorkers(new Array(processes + 1).fill({ contender, name: `${waiters} waiters of ${contender.id}` }))
  const [holder, ...others] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  const meter = await store.meter(async () => {
    // Each request of `connectSessions` opens a locksmith, which would add to the load that is measured.
    if (queued < waiters) await callAll(others, 'probe')
    await holder.call('hold')
    await callAll(others, 'wait', waiters / processes)
    await settle(holder, queued)
  })
  const waiting = await holder.call('waiting')
  const { requests, tookMs, cpuMs } = await metered(meter, async () => {
    const sumCpuMs = async () => (await callAll(others, 'cpuMs')).reduce((sum, ms) => sum + ms, 0)
    const [cpuBeforeMs, startedMs] = [await sumCpuMs(), sharedNowMs()]
    await delay(windowMs)
    return { cpuMs: (await sumCpuMs()) - cpuBeforeMs, tookMs: sharedNowMs() - startedMs }
  })
  const releasedMs = await holder.call('release')
  /** @type {number[]} */
  const enteredMs = (await callAll(others, 'entered')).flat()
  if (Math.min(...enteredMs) < releasedMs) throw new Error(`${contender.id}: a waiter got the lock while it was held`)
  await stopAll(workers)
  return {
    waiting,
    requestsPerSecond: (requests / tookMs) * 1_000,
    clientCpuPercent: (cpuMs / tookMs) * 100,
    entered: enteredMs.length,
    drainedMs: enteredMs.length === waiters ? Math.max(...enteredMs) - releasedMs : undefined,
  }
}

/**
 * @param {import('./workers.mjs').Worker} holder
 * @param {number} queued
 */
async function settle(holder, queued) {
  const endMs = sharedNowMs() + SETTLE_MS
  for (let same = 0, before = 0; same < SAME_POLLS && sharedNowMs() < endMs; await delay(POLL_MS)) {
    const waiting = await holder.call('waiting')
    if (Number.isNaN(waiting)) return delay(BLIND_SETTLE_MS)
    same = waiting >= queued && waiting === before ? same + 1 : 0
    before = waiting
  }
}

/** @param {{ contender: import('../contenders/index.mjs').Contender, name: string }} setup */
export async function makeWorker({ contender, name }) {
  const locker = await connect(contender)
  /** @type {import('../contenders/index.mjs').Held | undefined} */
  let held
  let isOver = false
  /** @type {Promise<void>[]} */
  let claims = []
  /** @type {number[]} */
  const enteredMs = []
  const claim = async () => {
    while (!isOver) {
      try {
        const lock = await locker.acquire(name)
        enteredMs.push(sharedNowMs())
        await lock.release()
        return
      } catch {
        // Most libraries give up after some attempts. A program that needs the lock asks again.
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
    waiting: () => locker.waiting?.(name) ?? Number.NaN,
    cpuMs() {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1_000
    },
    async release() {
      const releasedMs = sharedNowMs()
      await held?.release()
      return releasedMs
    },
    async entered() {
      await Promise.race([Promise.all(claims), delay(DRAIN_MS)])
      isOver = true
      return enteredMs
    },
    close: () => locker.close(),
  }
}
