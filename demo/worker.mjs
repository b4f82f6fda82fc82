// @ts-check
/** The entry point of a worker process. Receives tasks from the parent and reports progress over IPC. */
import { createLocksmith } from 'halocksmith'
import { Counter } from './counter.mjs'
import { runTask } from './task.mjs'

/**
 * @typedef {object} Setup
 * @property {number} worker
 * @property {string} dir the directory of the counter
 * @property {import('halocksmith').LocksmithOptions} options
 */

/** Generous, because the machine may be busy. */
const CONNECT_TIMEOUT_MS = 10_000

const shutdown = new AbortController()
/** @type {import('halocksmith').Locksmith | undefined} */
let locksmith
let currentTask = Promise.resolve()

/** @param {Setup} setup */
async function setUp({ worker, dir, options }) {
  const instance = createLocksmith({ ...options, name: `worker ${worker}` })
  locksmith = instance
  const counter = new Counter(dir)
  // Connect up front, so that all workers start a round together. Connecting can be slow when many processes start at once.
  await instance.using(`worker ${worker}`, { waitMs: CONNECT_TIMEOUT_MS }, () => {})
  process.on('message', (message) => {
    const task = /** @type {import('./task.mjs').Task} */ (message)
    const { signal } = shutdown
    currentTask = runTask({ worker, task, counter, locksmith: instance, signal, report: send }).then(
      () => send({ event: 'finished' }),
      sendFailure,
    )
  })
  send({ event: 'ready' })
}

/** @param {Error} error */
function sendFailure(error) {
  send({ event: 'failed', message: error.message })
}

/** @param {object} report */
function send(report) {
  if (process.connected) process.send?.(report)
}

process.once('message', (message) => {
  setUp(/** @type {Setup} */ (message)).catch(sendFailure)
})

// Ctrl-C reaches the whole process group. Ignore it, because the parent stops the workers.
process.on('SIGINT', () => {})

// The parent stops a worker by closing the IPC channel. The channel also closes if the parent is killed.
process.on('disconnect', async () => {
  shutdown.abort()
  await currentTask
  await locksmith?.close().catch(() => {})
  process.exit()
})
