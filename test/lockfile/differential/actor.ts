/** Controls one thread that runs thread.cjs. */

import { once } from 'node:events'
import { Worker } from 'node:worker_threads'

/** The clock moves in whole seconds, so the libraries' different rounding of times never decides whether a lock is stale. */
const OPTIONS = { stale: 4_500, update: 2_000, realpath: false }

/** A call within one command. With `method`, only the calls of that method count. */
export interface Point {
  readonly index: number
  readonly method?: string
}

export interface Command {
  /** `abandon` drops the operation and the lock without a further call. For proper-lockfile, that is the same as a kill. */
  readonly action: 'acquire' | 'release' | 'check' | 'renew' | 'resume' | 'abandon'
  readonly nowMs: number
  readonly file?: string
  readonly pauseAt?: readonly Point[] | undefined
  readonly failAt?: (Point & { readonly code: string }) | undefined
}

export interface Call {
  readonly method: string
  readonly path: string
  readonly code?: string
  readonly isInjected: boolean
}

export interface Reply {
  /** `granted`, `locked`, `free`, `done`, `lost`, `paused`, or the code of an error. */
  readonly outcome: string
  readonly calls: readonly Call[]
  /** When the next timer is due. */
  readonly dueMs: number
  /** False from the start of a release, or when a loss was reported. */
  readonly isHolder: boolean
}

const IDLE: Reply = { outcome: 'done', calls: [], dueMs: Number.POSITIVE_INFINITY, isHolder: false }

export class Actor {
  last = IDLE
  private worker: Worker | undefined
  private readonly doorbell = new Int32Array(new SharedArrayBuffer(4))

  constructor(
    private readonly module: string,
    private readonly warmUpFile: string,
  ) {}

  get isInOperation(): boolean {
    return this.last.outcome === 'paused'
  }

  async send(command: Command): Promise<Reply> {
    const { module, warmUpFile, doorbell } = this
    const workerData = { module, warmUpFile, doorbell, options: OPTIONS }
    this.worker ??= new Worker(new URL('thread.cjs', import.meta.url), { workerData, execArgv: [], env: {} })
    this.worker.postMessage(command)
    Atomics.store(doorbell, 0, 1)
    Atomics.notify(doorbell, 0)
    this.last = (await once(this.worker, 'message'))[0]
    return this.last
  }

  /** The next command starts a new thread. */
  async kill(): Promise<void> {
    await this.worker?.terminate()
    this.worker = undefined
    this.last = IDLE
  }
}
