// @ts-check
/** The code that a worker runs: increment the counter, with or without the lock, or try a run-once job. */
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'

/** The lock that protects the counter. */
export const LOCK_NAME = 'counter'
const JOB_NAME = 'nightly-job'
/** How long the job counts as done. Much longer than it takes for the task to reach all workers. */
const JOB_KEEP_MS = 60_000

/**
 * @typedef {object} Task
 * @property {boolean} [job] run the job, unless another worker is running it or has run it; the other properties apply to the counter
 * @property {boolean} [locked] whether to hold the lock during each increment
 * @property {number} [increments]
 * @property {number} [freezeAt] the increment at which the worker stops between read and write, and waits to be killed
 */

/**
 * @typedef {{ event: 'acquired', token: number } | { event: 'progress', count: number } | { event: 'frozen', token: number }} Report
 */

/**
 * @param {object} options
 * @param {number} options.worker
 * @param {Task} options.task
 * @param {import('./counter.mjs').Counter} options.counter
 * @param {import('halocksmith').Locksmith} options.locksmith
 * @param {AbortSignal} options.signal stops the task gracefully
 * @param {(report: Report) => void} options.report
 */
export async function runTask({ worker, task, counter, locksmith, signal, report }) {
  if (task.job) {
    const { ran } = await locksmith.tryOnce(JOB_NAME, { keepMs: JOB_KEEP_MS }, simulateWork)
    report({ event: 'progress', count: ran ? 1 : 0 })
    return
  }
  for (let count = 1; count <= (task.increments ?? 0) && !signal.aborted; count++) {
    if (task.locked) await locksmith.using(LOCK_NAME, { signal }, (lock) => incrementWithLock(lock, count))
    else await increment()
    report({ event: 'progress', count })
  }

  async function increment() {
    const value = await counter.read()
    await simulateWork()
    await counter.write(value + 1)
  }

  /**
   * @param {import('halocksmith').HeldLock} lock
   * @param {number} count
   */
  async function incrementWithLock(lock, count) {
    report({ event: 'acquired', token: lock.fencingToken })
    const value = await counter.read()
    await simulateWork()
    if (count === task.freezeAt) {
      report({ event: 'frozen', token: lock.fencingToken })
      await once(signal, 'abort')
      return
    }
    lock.assertHeld()
    await counter.write(value + 1)
    await counter.appendEntry({ worker, value: value + 1, token: lock.fencingToken })
  }
}

/** Simulates work between a read and a write. Without a lock, other workers change the counter during this time. */
async function simulateWork() {
  await delay(4 + Math.random() * 8)
}
