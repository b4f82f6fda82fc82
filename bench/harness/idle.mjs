// @ts-check
/** What it costs that many wait for a name that nobody releases, and how soon all have had it when somebody does. */
import { setTimeout as delay } from 'node:timers/promises'
import { connect, placeOf } from '../contenders/index.mjs'
import { sharedNowMs } from './clock.mjs'
import { contend } from './contention.mjs'
import { jainIndex } from './stats.mjs'
import { commandsInScripts, Traffic } from './traffic.mjs'
import { callAll, stopAll } from './workers.mjs'

/** By then all claims must have reached the server, if nothing else is said. */
export const SETTLE_MS = 10_000
/** So long is waited where the server can't tell how many wait. */
const BLIND_SETTLE_MS = 1_000
const POLL_MS = 50
/** They all wait when the server knows of as many so many times in a row. */
const SAME_POLLS = 6
/** So long after the release it is watched who gets the name. */
export const DRAIN_MS = 4_000
const HOT = 'held'
/** What waits has its turn in between. */
const RENEW_EVERY_MS = 20

/**
 * @param {import('../workloads/index.mjs').Bench} bench
 * @param {import('../contenders/index.mjs').Contender} contender
 * @param {object} crowd
 * @param {number} crowd.processes
 * @param {number} crowd.waiters
 * @param {number} crowd.windowMs
 * @param {number} [crowd.known] how many of them the server is to know, if it can be had; default: one of each process, as the others may wait
 *   for it, and without those nothing is measured
 * @param {number} [crowd.settleMs] so long is waited for these at most
 * @param {() => Promise<number>} [crowd.count] how much a server other than the bench's was asked for since it started
 * @param {number} [crowd.renewals] how often the holder then renews the lock; default: as it needs it
 */
export async function watchIdle(
  { server, startWorkers },
  contender,
  { processes, waiters, windowMs, known, settleMs = SETTLE_MS, count = async () => 0, renewals = 0 },
) {
  const { id } = contender
  const workers = await startWorkers(new Array(processes + 1).fill({ id, url: placeOf(contender, server) }))
  const [holder, ...others] = /** @type {[typeof workers[0], ...typeof workers]} */ (workers)
  const probe = { name: `probe of ${id}`, claims: 2, workMs: 1, durationMs: 100 }
  const inside = await commandsInScripts(server, async () => {
    await callAll(others, 'contend', probe)
    await holder.call('hold')
    // Who waits for long looks who holds the name.
    await holder.call('waiting')
  })
  const traffic = await Traffic.open(server, inside)

  await callAll(others, 'wait', waiters / processes)
  const { waiting, isSteady } = await settle(holder, known ?? processes, settleMs)
  if (known === undefined && !isSteady) throw new Error(`${waiting} claims wait after ${settleMs} ms, and not all do yet`)

  await callAll(others, 'spent')
  const before = await traffic.look()
  const countBefore = await count()
  const startedMs = sharedNowMs()
  await delay(windowMs)
  const counted = (await count()) - countBefore
  const { sent, inside: called, serverCpuMs, byName } = await traffic.since(before)
  const windowMsTaken = sharedNowMs() - startedMs
  const windowS = windowMsTaken / 1_000
  traffic.close()
  /** @type {{ errors: number, cpuMs: number }[]} */
  const spent = await callAll(others, 'spent')
  const sum = (/** @type {'errors' | 'cpuMs'} */ what) => spent.reduce((total, one) => total + one[what], 0)

  /** @type {number[]} */
  const renewalsMs = await holder.call('renew', renewals)
  const drained = await drain(holder, others, waiters)
  await stopAll(workers)
  return {
    waiting,
    windowS,
    sentPerSecond: sent / windowS,
    insidePerSecond: called / windowS,
    countedPerSecond: counted / windowS,
    errorsPerSecond: sum('errors') / windowS,
    serverCpuPercent: (serverCpuMs / windowMsTaken) * 100,
    clientCpuPercent: (sum('cpuMs') / windowMsTaken) * 100,
    renewalsMs,
    ...drained,
    byName,
  }
}

/**
 * Resolves when all wait, as far as the server can tell: it need not know of all, as those of one process may wait for each other.
 *
 * @param {import('./workers.mjs').Worker} holder
 * @param {number} known
 * @param {number} settleMs
 * @returns {Promise<{ waiting: number | null, isSteady: boolean }>} how many it knows, where it can tell; not steady: it took too long
 */
async function settle(holder, known, settleMs) {
  const endMs = sharedNowMs() + settleMs
  for (let same = 0, before = 0; ; ) {
    const waiting = await holder.call('waiting')
    if (waiting === null) await delay(BLIND_SETTLE_MS)
    same = waiting >= known && waiting === before ? same + 1 : 0
    const isSteady = waiting === null || same >= SAME_POLLS
    if (isSteady || sharedNowMs() > endMs) return { waiting, isSteady }
    before = waiting
    await delay(POLL_MS)
  }
}

/**
 * Lets go, and watches the waiters get in, each once.
 *
 * @param {import('./workers.mjs').Worker} holder
 * @param {readonly import('./workers.mjs').Worker[]} others
 * @param {number} waiters
 */
async function drain(holder, others, waiters) {
  const releasedMs = await holder.call('release')
  /** @type {number[]} */
  const enteredMs = (await callAll(others, 'entered', DRAIN_MS)).flat()
  if (Math.min(...enteredMs) < releasedMs) throw new Error('a waiter got in while the name was held')
  const all = enteredMs.length === waiters
  return {
    entered: enteredMs.length,
    drainedMs: all ? Math.max(...enteredMs) - releasedMs : undefined,
    // Each can get in once only.
    jain: jainIndex(Array.from({ length: waiters }, (_, i) => (i < enteredMs.length ? 1 : 0))),
  }
}

/**
 * In a worker.
 *
 * @param {{ id: string, url: string }} setup
 */
export async function makeWorker({ id, url }) {
  const locker = await connect(id, url)
  /** @type {import('../contenders/index.mjs').Held | undefined} */
  let held
  let errors = 0
  let cpu = process.cpuUsage()
  let closing = false
  /** @type {Promise<void>[]} */
  const entries = []
  /** @type {number[]} */
  const enteredMs = []
  const claim = async () => {
    while (!closing) {
      try {
        const one = await locker.acquire(HOT)
        enteredMs.push(sharedNowMs())
        await one.release()
        return
      } catch {
        errors++
        await delay(0)
      }
    }
  }
  return {
    contend: (/** @type {import('./contention.mjs').Contention} */ contention) => contend(locker, contention),
    async hold() {
      held = await locker.acquire(HOT)
    },
    waiting: () => locker.waiting?.(HOT) ?? null,
    /** @param {number} times */
    async renew(times) {
      const tookMs = []
      for (let i = 0; i < times; i++) {
        const startedMs = performance.now()
        await held?.extend?.()
        tookMs.push(performance.now() - startedMs)
        await delay(RENEW_EVERY_MS)
      }
      return tookMs
    },
    /** Since it was asked before. */
    spent() {
      const { user, system } = process.cpuUsage(cpu)
      const spent = { errors, cpuMs: (user + system) / 1_000 }
      errors = 0
      cpu = process.cpuUsage()
      return spent
    },
    async release() {
      const releasedMs = sharedNowMs()
      await held?.release()
      return releasedMs
    },
    /** @param {number} claims */
    wait(claims) {
      for (let i = 0; i < claims; i++) entries.push(claim())
    },
    /**
     * @param {number} patienceMs
     * @returns {Promise<number[]>} when each got in, of those who did by then
     */
    async entered(patienceMs) {
      await Promise.race([Promise.all(entries), delay(patienceMs)])
      closing = true
      return enteredMs
    },
    close: () => locker.close(),
  }
}
