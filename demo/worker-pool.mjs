// @ts-check
/** Starts the workers, sends them tasks, and collects their progress reports. */
import { EventEmitter } from 'node:events'
import { LocalWorker } from './local-worker.mjs'
import { ProcessWorker } from './process-worker.mjs'

/**
 * @typedef {object} WorkerEvent
 * @property {number} worker
 * @property {number} token
 * @property {number} atMs when the main process received the report, on its monotonic clock
 */

/** Emits `acquired` and `frozen`, each with a {@link WorkerEvent}. */
export class WorkerPool extends EventEmitter {
  /** @type {(ProcessWorker | LocalWorker)[]} */
  #workers = []
  /**
   * The increments or job runs that each worker has reported in this round. Index 0 is worker 1.
   *
   * @type {number[]}
   */
  counts = []
  /** @type {number | undefined} the number of the killed worker */
  killed

  /**
   * @param {object} options
   * @param {number} options.size
   * @param {string} options.dir the directory of the counter
   * @param {import('./backend.mjs').Backend} options.backend
   */
  constructor({ size, dir, backend }) {
    super()
    const Worker = backend.multiProcess ? ProcessWorker : LocalWorker
    for (let worker = 1; worker <= size; worker++) {
      this.#workers.push(new Worker({ worker, dir, options: backend.options }, (report) => this.#onReport(worker, report)))
    }
  }

  get size() {
    return this.#workers.length
  }

  /** Resolves when all workers can accept tasks. */
  async ready() {
    await Promise.all(this.#workers.map((worker) => worker.ready))
  }

  /**
   * Sends a task to each live worker. Resolves when every worker has finished or was killed.
   *
   * @param {(worker: number) => import('./task.mjs').Task} getTask
   */
  async run(getTask) {
    this.counts = this.#workers.map(() => 0)
    const alive = this.#workers.filter(({ number }) => number !== this.killed)
    await Promise.all(alive.map((worker) => worker.run(getTask(worker.number))))
  }

  /** @param {number} worker */
  async kill(worker) {
    await this.#workers[worker - 1]?.kill()
    this.killed = worker
  }

  async stop() {
    await Promise.all(this.#workers.map((worker) => worker.stop()))
  }

  /**
   * @param {number} worker
   * @param {import('./task.mjs').Report} report
   */
  #onReport(worker, report) {
    if (report.event === 'progress') this.counts[worker - 1] = report.count
    else this.emit(report.event, { worker, token: report.token, atMs: performance.now() })
  }
}
