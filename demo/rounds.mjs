// @ts-check
/** The three rounds: incrementing without a lock, incrementing with a lock, and a run-once job. `checks.mjs` verifies their results. */
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { formatDuration, formatProgressLine, formatWorkerLines } from './format.mjs'
import { LOCK_NAME } from './task.mjs'

/** The worker that is killed. */
const VICTIM = 3
/** How long the victim stays frozen before it is killed, so that the user can see it hold the lock. */
const KILL_DELAY_MS = 300

/**
 * @typedef {object} Context
 * @property {import('./worker-pool.mjs').WorkerPool} pool
 * @property {import('./counter.mjs').Counter} counter
 * @property {import('halocksmith').Locksmith} observer queries the lock, but never acquires it
 * @property {number} increments
 * @property {import('./screen.mjs').Screen} screen
 * @property {import('./backend.mjs').Backend} backend
 */

/**
 * @typedef {object} KillResult
 * @property {number} token the victim's fencing token
 * @property {number[]} counts each worker's increments when the victim froze
 * @property {number | undefined} leaseMs the lease remaining right after the kill; undefined if the store detects process exit
 * @property {import('./worker-pool.mjs').WorkerEvent} next the next acquisition
 * @property {number} waitedMs the time from the kill to the next acquisition
 */

/**
 * @param {Context} context
 * @returns {Promise<{ expected: number, actual: number }>}
 */
export async function runUnlockedRound(context) {
  const { pool, counter, increments } = context
  await counter.reset()
  await showProgress(
    context,
    pool.run(() => ({ locked: false, increments })),
  )
  return { expected: pool.size * increments, actual: await counter.read() }
}

/**
 * @param {Context} context
 * @returns {Promise<{ planned: number[], actual: number, entries: import('./counter.mjs').Entry[], kill: KillResult, remaining: number }>}
 *   `planned`: the expected increments of each worker; `remaining`: the number of holders and waiters after the round
 */
export async function runLockedRound(context) {
  const { pool, counter, increments, observer } = context
  const freezeAt = Math.ceil(increments * 0.4)
  await counter.reset()
  const round = pool.run((worker) => ({ locked: true, increments, ...(worker === VICTIM && { freezeAt }) }))
  const kill = killVictim(context, round)
  await showProgress(context, round, kill)
  const { held, pending } = await observer.query({ name: LOCK_NAME })
  return {
    planned: pool.counts.map((_, index) => (index + 1 === VICTIM ? freezeAt - 1 : increments)),
    actual: await counter.read(),
    entries: await counter.entries(),
    kill: await kill,
    remaining: held.length + pending.length,
  }
}

/**
 * Starts the same job in all live workers at once.
 *
 * @param {Context} context
 * @returns {Promise<number[]>} how many times each worker ran the job
 */
export async function runJobRound({ pool }) {
  await pool.run(() => ({ job: true }))
  return pool.counts
}

/**
 * Waits until the victim freezes between its read and its write, kills it, and waits for the next acquisition.
 *
 * @param {Context} context
 * @param {Promise<void>} round
 * @returns {Promise<KillResult>}
 * @throws Error if the round finishes first
 */
async function killVictim({ pool, observer, screen, backend }, round) {
  const finishedEarly = round.then(() => Promise.reject(new Error('the round finished before a worker could be killed and replaced')))
  const [{ token }] = /** @type {[import('./worker-pool.mjs').WorkerEvent]} */ (await Promise.race([once(pool, 'frozen'), finishedEarly]))
  const counts = [...pool.counts]
  const acquisition = waitForNextAcquisition(pool, token)
  await delay(KILL_DELAY_MS)
  const killedAtMs = performance.now()
  await pool.kill(VICTIM)
  const { held } = await observer.query({ name: LOCK_NAME })
  const leaseMs = backend.detectsProcessExit ? undefined : (held.find((info) => info.fencingToken === token)?.expiresInMs ?? 0)
  const action = backend.multiProcess ? 'killed' : 'disconnected (a simulated kill)'
  const event = `Worker ${VICTIM} was ${action} while holding the lock, between its read and its write`
  screen.print(`  ${event}. Its ${counts[VICTIM - 1]} completed increments count; the interrupted one does not.`, 'yellow')
  const lockStatus =
    leaseMs === undefined
      ? 'Its lock was released when the process exited'
      : `Other workers must wait until its lease expires in ${formatDuration(leaseMs)}`
  screen.print(`  ${lockStatus}.`, 'yellow')

  const next = await Promise.race([acquisition, finishedEarly])
  const waitedMs = next.atMs - killedAtMs
  const offset = waitedMs < 0 ? `${formatDuration(-waitedMs)} before` : `${formatDuration(waitedMs)} after`
  const trend = next.token > token ? 'increased' : 'did not increase'
  screen.print(`  Worker ${next.worker} acquired the lock ${offset} the kill.`, 'yellow')
  screen.print(`  The fencing token ${trend}: ${token} -> ${next.token}.`, 'yellow')
  return { token, counts, leaseMs, next, waitedMs }
}

/**
 * Resolves with the first acquisition after the one with `token`. Before the kill, a report with a smaller token is only a delayed message.
 *
 * @param {import('./worker-pool.mjs').WorkerPool} pool
 * @param {number} token
 * @returns {Promise<import('./worker-pool.mjs').WorkerEvent>}
 */
function waitForNextAcquisition(pool, token) {
  return new Promise((resolve) => {
    pool.on('acquired', (event) => {
      if (event.token > token || pool.killed !== undefined) resolve(event)
    })
  })
}

/**
 * Displays progress until `round` and `kill` have settled.
 *
 * @param {Context} context
 * @param {Promise<void>} round
 * @param {Promise<unknown>} [kill]
 */
async function showProgress({ pool, observer, increments, screen }, round, kill) {
  const controller = new AbortController()
  const finished = Promise.all([round, kill]).finally(() => controller.abort())
  // Avoids an unhandled rejection during a query. The error is thrown after the loop.
  finished.catch(() => {})
  while (!controller.signal.aborted) {
    await delay(screen.refreshIntervalMs, undefined, { signal: controller.signal }).catch(() => {})
    if (controller.signal.aborted) break
    const { held, pending } = await observer.query({ name: LOCK_NAME })
    const snapshot = { counts: pool.counts, increments, held, pending, killed: pool.killed }
    screen.updateStatus(formatWorkerLines(snapshot, screen), formatProgressLine(snapshot))
  }
  await finished
  screen.persistStatus(formatWorkerLines({ counts: pool.counts, increments, held: [], pending: [], killed: pool.killed }, screen))
}
