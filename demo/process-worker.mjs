// @ts-check
/** The parent's handle for a worker process. The child runs `worker.mjs`. */
import { fork } from 'node:child_process'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'

const WORKER_PATH = fileURLToPath(new URL('./worker.mjs', import.meta.url))
/** A worker that has not exited this long after `stop()` is killed. */
const STOP_TIMEOUT_MS = 1_000

/** @typedef {{ event: 'ready' } | { event: 'finished' } | { event: 'failed', message: string } | import('./task.mjs').Report} Message */

export class ProcessWorker {
  #child
  #onReport
  /** Whether an exit is expected. */
  #isStopping = false
  #currentTask = createDeferred()
  #exited = createDeferred()

  /**
   * @param {import('./worker.mjs').Setup} setup
   * @param {(report: import('./task.mjs').Report) => void} onReport
   */
  constructor(setup, onReport) {
    this.number = setup.worker
    this.#onReport = onReport
    this.#child = fork(WORKER_PATH, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
    this.#child.on('message', (message) => this.#onMessage(/** @type {Message} */ (message)))
    this.#child.on('error', (error) => this.#onError(error))
    this.#child.on('exit', (code, signal) => this.#onExit(signal ?? `exit code ${code}`))
    // Sent over IPC, because other users can read a command line and the URL may contain a password.
    this.#child.send(setup)
    /** Resolves when the process can accept tasks. */
    this.ready = this.#currentTask.promise
  }

  /**
   * @param {import('./task.mjs').Task} task
   * @returns {Promise<void>} resolves when the task has finished, or the worker was killed
   * @throws Error if the task fails or the process exits unexpectedly
   */
  run(task) {
    this.#currentTask = createDeferred()
    this.#child.send(task)
    return this.#currentTask.promise
  }

  /** Sends SIGKILL, so that the worker cannot clean up. Resolves when the process has exited. */
  async kill() {
    this.#isStopping = true
    this.#child.kill('SIGKILL')
    await this.#exited.promise
  }

  /** Shuts the worker down gracefully: it releases its locks and exits. */
  async stop() {
    this.#isStopping = true
    if (this.#child.connected) this.#child.disconnect()
    const timer = new AbortController()
    await Promise.race([this.#exited.promise, delay(STOP_TIMEOUT_MS, undefined, { signal: timer.signal }).catch(() => {})])
    timer.abort()
    await this.kill()
  }

  /** @param {Message} message */
  #onMessage(message) {
    if (message.event === 'ready' || message.event === 'finished') this.#currentTask.resolve()
    else if (message.event === 'failed') this.#currentTask.reject(new Error(`worker ${this.number} failed: ${message.message}`))
    else this.#onReport(message)
  }

  /** @param {string} status */
  #onExit(status) {
    if (this.#isStopping) this.#currentTask.resolve()
    else this.#currentTask.reject(new Error(`worker ${this.number} exited unexpectedly: ${status}`))
    this.#exited.resolve()
  }

  /** @param {Error} error */
  #onError(error) {
    this.#currentTask.reject(error)
    // The process failed to spawn, so no 'exit' event will follow.
    if (this.#child.pid === undefined) this.#exited.resolve()
  }
}

/** @returns {{ promise: Promise<void>, resolve: () => void, reject: (error: Error) => void }} */
function createDeferred() {
  /** @type {any} */
  const deferred = {}
  deferred.promise = new Promise((resolve, reject) => Object.assign(deferred, { resolve, reject }))
  // Avoids an unhandled rejection: after an interrupt, nothing awaits the promise.
  deferred.promise.catch(() => {})
  return deferred
}
