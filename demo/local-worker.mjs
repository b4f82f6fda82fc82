// @ts-check
/** An in-process worker for the memory store. Each worker has its own locksmith, and all share one store. */
import { once } from 'node:events'
import { createLocksmith } from 'halocksmith'
import { Counter } from './counter.mjs'
import { runTask } from './task.mjs'

export class LocalWorker {
  #locksmith
  #counter
  #onReport
  #disconnect
  #shutdown = new AbortController()
  #killed = new AbortController()
  /** @type {Promise<unknown>} */
  #currentTask = Promise.resolve()
  ready = Promise.resolve()

  /**
   * @param {{ worker: number, dir: string, options: import('halocksmith').LocksmithOptions }} setup
   * @param {(report: import('./task.mjs').Report) => void} onReport
   */
  constructor({ worker, dir, options }, onReport) {
    const { store, disconnect } = createDisconnectable(/** @type {import('halocksmith').LockStore} */ (options.store))
    this.number = worker
    this.#locksmith = createLocksmith({ ...options, store, name: `worker ${worker}` })
    this.#counter = new Counter(dir)
    this.#onReport = onReport
    this.#disconnect = disconnect
  }

  /** @param {import('./task.mjs').Task} task */
  async run(task) {
    const { signal } = this.#shutdown
    const options = { worker: this.number, task, counter: this.#counter, locksmith: this.#locksmith, signal, report: this.#onReport }
    this.#currentTask = Promise.race([runTask(options), once(this.#killed.signal, 'abort')])
    await this.#currentTask
  }

  /** Simulates a killed process: no further request reaches the store, including renewals and releases. */
  async kill() {
    this.#disconnect()
    this.#killed.abort()
  }

  async stop() {
    this.#shutdown.abort()
    await this.#currentTask.catch(() => {})
    // A disconnected locksmith would wait forever for the store's reply.
    if (!this.#killed.signal.aborted) await this.#locksmith.close()
  }
}

/**
 * @template {object} T
 * @param {T} store
 * @returns {{ store: T, disconnect: () => void }} a proxy of the store; after `disconnect()`, calls are dropped and never settle
 */
function createDisconnectable(store) {
  let isDisconnected = false
  const proxy = new Proxy(store, {
    get(target, key) {
      const member = Reflect.get(target, key)
      if (typeof member !== 'function') return member
      return (/** @type {unknown[]} */ ...args) => (isDisconnected ? new Promise(() => {}) : member.apply(target, args))
    },
  })
  return {
    store: proxy,
    disconnect() {
      isDisconnected = true
    },
  }
}
