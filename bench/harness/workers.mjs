// @ts-check
/** The parent's handles for worker processes. No IPC messages are sent during a measurement. */
import { fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'

const WORKER_PATH = fileURLToPath(new URL('./worker.mjs', import.meta.url))
/** A process that has not exited this long after `stop()` is killed. */
const STOP_TIMEOUT_MS = 5_000
/** Longer than any measurement, so a worker that has not replied by then is hung. */
const CALL_TIMEOUT_MS = 600_000

/** A worker process for one workload, created by {@link startWorkers}. */
export class Worker {
  #child
  #lastCallId = 0
  /** @type {Map<number, { resolve: (result: any) => void, reject: (error: Error) => void, timer: NodeJS.Timeout }>} */
  #pending = new Map()
  /** @type {Error | undefined} */
  #exitError

  /** @param {readonly string[]} nodeOptions @param {string} [packageDir] the build that it loads instead of the measured one */
  constructor(nodeOptions, packageDir) {
    const env = { ...process.env, ...(packageDir !== undefined && { BENCH_PACKAGE: packageDir }) }
    // The `advanced` serialization preserves typed arrays.
    this.#child = fork(WORKER_PATH, { execArgv: [...nodeOptions], env, serialization: 'advanced' })
    this.#child.on('message', (/** @type {{ call: number, result: any, error?: string }} */ { call, result, error }) => {
      const pending = this.#pending.get(call)
      this.#pending.delete(call)
      clearTimeout(pending?.timer)
      if (error === undefined) pending?.resolve(result)
      else pending?.reject(new Error(`worker failed: ${error}`))
    })
    this.#child.on('error', (error) => this.#onExit(error))
    this.#child.on('exit', (code, signal) => this.#onExit(new Error(`worker exited with ${signal ?? `code ${code}`}`)))
  }

  get pid() {
    return this.#child.pid ?? 0
  }

  /**
   * Calls a method of the workload's worker in the child process.
   *
   * @param {string} method
   * @param {any} [argument]
   * @returns {Promise<any>}
   */
  call(method, argument) {
    if (this.#exitError) return Promise.reject(this.#exitError)
    const call = ++this.#lastCallId
    return new Promise((resolve, reject) => {
      const onTimeout = () => reject(new Error(`worker did not reply to ${method} within ${CALL_TIMEOUT_MS / 1_000} s`))
      this.#pending.set(call, { resolve, reject, timer: setTimeout(onTimeout, CALL_TIMEOUT_MS) })
      this.#child.send({ call, method, argument })
    })
  }

  /** Closes the worker's resources, and resolves when the process has exited. */
  async stop() {
    if (this.#exitError) return
    const exited = new Promise((resolve) => this.#child.once('exit', resolve))
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), STOP_TIMEOUT_MS)
    await this.call('close').catch(() => {})
    if (this.#child.connected) this.#child.disconnect()
    await exited
    clearTimeout(timer)
  }

  /** @param {Error} reason */
  #onExit(reason) {
    this.#exitError = reason
    for (const { reject, timer } of this.#pending.values()) {
      clearTimeout(timer)
      reject(reason)
    }
    this.#pending.clear()
  }
}

/**
 * Calls a method in all workers concurrently.
 *
 * @param {readonly Worker[]} workers
 * @param {string} method
 * @param {any} [argument]
 * @returns {Promise<any[]>}
 */
export function callAll(workers, method, argument) {
  return Promise.all(workers.map((worker) => worker.call(method, argument)))
}

/** @param {readonly Worker[]} workers */
export async function stopAll(workers) {
  await Promise.all(workers.map((worker) => worker.stop()))
}
