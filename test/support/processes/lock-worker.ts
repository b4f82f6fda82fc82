import type { RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { until } from '../util/until.js'
import type { ExternalClientSpec } from './contender.js'
import { type Message, type SpawnOptions, spawnWorker, type Worker } from './processes.js'
import type { CycleJob, CycleReport } from './workers/cycles.mjs'
import type { LockSpec } from './workers/lock-specs.mjs'

export type { CycleJob, CycleReport } from './workers/cycles.mjs'
export type { LockSpec } from './workers/lock-specs.mjs'

/** An acquire request for another process. */
export interface RemoteRequest {
  name: string | string[]
  /** Identifies the lock in later calls. Default: generated, and returned in the reply. */
  handle?: string
  /** Default: `locksmith.acquire()`. */
  recipe?: LockSpec
  /** The options of `acquire()`, except for `signal`: see {@link LockWorker.abort}. */
  options?: Readonly<Record<string, unknown>>
}

/** A lock acquired by another process. Timestamps come from the machine-wide monotonic clock. */
export interface RemoteLock {
  readonly handle: string
  readonly fencingToken: number
  readonly name: string
  readonly names: readonly string[]
  readonly state: string
  readonly remainingMs: number
  readonly atNs: bigint
}

/** A snapshot of a lock in another process. */
export interface RemoteState {
  readonly state: string
  readonly remainingMs: number
  /** Whether the lock's signal has aborted. */
  readonly aborted: boolean
  /** Whether `assertHeld()` passes. */
  readonly held: boolean
  readonly error?: RemoteErrorInfo
  readonly atNs: bigint
}

export interface RemoteErrorInfo {
  readonly name: string
  readonly code?: string
  readonly message: string
}

/** An error thrown in another process, with the original `name`, `code` and `message`. */
class RemoteError extends Error {
  readonly code: string | undefined
  constructor(info: RemoteErrorInfo) {
    super(info.message)
    this.name = info.name
    this.code = info.code
  }
}

export interface LockWorkerArgs {
  /** The locksmith options, such as `{ url: redis.url }`. Must be structured-cloneable. */
  locksmith: Readonly<Record<string, unknown>>
  /** An external client for the process to create, and to pass as `client`. Default: none. */
  client?: ExternalClientSpec | undefined
  /** The module to import `createLocksmith` from. Default: `halocksmith`, as built into `dist/`. */
  module?: string
}

/** Starts a process with its own locksmith, and resolves when the locksmith is created. The process is killed like any other worker. */
export async function spawnLockWorker(args: LockWorkerArgs, options?: SpawnOptions): Promise<LockWorker> {
  const worker = new LockWorker(spawnWorker('lock-worker.mjs', args, options))
  await worker.process.next('ready')
  return worker
}

/** A locksmith in another process. Every method rejects with a `RemoteError` if the call throws in that process. */
export class LockWorker {
  #lastCallId = 0
  #exitError: Error | undefined
  readonly #calls = new Map<number, { resolve: (value: any) => void; reject: (error: Error) => void }>()

  constructor(
    /** For killing, pausing and resuming the process. */
    readonly process: Worker,
  ) {
    process.onMessage((message) => this.settle(message))
    void process.exited.then(({ code, signal }) => {
      this.#exitError = new Error(`lock worker ${process.pid} exited (${signal ?? code})\n${process.output}`)
      for (const { reject } of this.#calls.values()) reject(this.#exitError)
    })
  }

  acquire(request: RemoteRequest): Promise<RemoteLock> {
    return this.call('acquire', request)
  }

  tryAcquire(request: RemoteRequest): Promise<RemoteLock | null> {
    return this.call('tryAcquire', request)
  }

  /** Resolves to whether the job ran. */
  tryOnce(name: string, options: { everyMs: number } | { keepMs: number }): Promise<boolean> {
    return this.call('tryOnce', { name, options })
  }

  /** Resolves when the process first becomes the leader. The name is the handle of its lock. */
  lead(name: string, options: RemoteRequest['options']): Promise<RemoteLock> {
    return this.call('lead', { name, options })
  }

  /** Resolves to whether the rate limiter had quota for a call. */
  tryCall(name: string, limits: RateLimiterOptions, options: { weight?: number } = {}): Promise<boolean> {
    return this.call('tryCall', { name, limits, options })
  }

  /** Aborts the pending acquire that has this handle. */
  abort(handle: string, reason = 'aborted by the test'): Promise<void> {
    return this.call('abort', { handle, reason })
  }

  release(handle: string): Promise<{ released: boolean; reason?: string; atNs: bigint }> {
    return this.call('release', { handle })
  }

  extend(handle: string, ttlMs?: number): Promise<void> {
    return this.call('extend', { handle, ttlMs })
  }

  /** Reads the state, the signal and `assertHeld()` in one synchronous step. */
  getState(handle: string): Promise<RemoteState> {
    return this.call('look', { handle })
  }

  /** Resolves when the lock's signal has aborted, with the time of the abort. */
  async waitForLoss(handle: string, timeoutMs = 5_000): Promise<{ fencingToken: number; atNs: bigint; error: RemoteErrorInfo }> {
    const { messages } = this.process
    const report = await until(() => messages.find((message) => message.type === 'lost' && message.handle === handle), {
      timeoutMs,
      description: `process ${this.process.pid} reports that '${handle}' is lost`,
    })
    return report as unknown as { fencingToken: number; atNs: bigint; error: RemoteErrorInfo }
  }

  serialize(handle: string): Promise<string> {
    return this.call('serialize', { handle })
  }

  restore(serialized: string, handle?: string): Promise<RemoteLock> {
    return this.call('restore', { serialized, handle })
  }

  query(filter?: { name?: string; prefix?: string }): Promise<{ held: any[]; pending: any[] }> {
    return this.call('query', { filter })
  }

  forceRelease(name: string): Promise<number> {
    return this.call('forceRelease', { name })
  }

  /** See `stopPolling()`. */
  suspendLongTimers(suspended: boolean): Promise<void> {
    return this.call('suspendLongTimers', { suspended })
  }

  /** Closes the locksmith. The process keeps running. */
  close(): Promise<void> {
    return this.call('close')
  }

  /** Closes the IPC channel, so that only the process's own work keeps it alive. Await `process.exited`. */
  disconnect(): void {
    this.call('leave').catch(() => {})
  }

  /** Calls `process.exit()`, even with locks held or awaited. Await `process.exited`. */
  exit(): void {
    this.call('exit').catch(() => {})
  }

  /** Blocks the process's event loop for `ms`. */
  block(ms: number): Promise<void> {
    return this.call('block', { ms })
  }

  /**
   * Acquires a lock, immediately blocks the event loop for `ms`, and reads the lock's state before anything else can run. With `computes`
   * the process spins instead of sleeping. `file` is written when the blocking starts.
   */
  acquireAndBlock(
    request: RemoteRequest,
    ms: number,
    options: { readonly computes?: boolean; readonly file?: string } = {},
  ): Promise<RemoteState> {
    return this.call('occupy', { request, ms, ...options })
  }

  /** Starts sampling a lock's state every `everyMs` (default 1), like an application that calls `assertHeld()` before each write. */
  startSampling(handle: string, everyMs?: number): Promise<void> {
    return this.call('startSampling', { handle, everyMs })
  }

  stopSampling(handle: string): Promise<RemoteState[]> {
    return this.call('stopSampling', { handle })
  }

  /** Writes to a key that rejects tokens lower than one it has seen. Resolves to whether the write was accepted. */
  fencedWrite(handle: string, port: number, key: string, value: string): Promise<boolean> {
    return this.call('fencedWrite', { handle, port, key, value })
  }

  /** Acquires and releases in a loop, until the job's limits are reached or {@link stopCycles} is called. */
  runCycles(job: CycleJob): Promise<CycleReport> {
    return this.call('cycle', job)
  }

  stopCycles(): Promise<void> {
    return this.call('stopCycles')
  }

  private call(method: string, params: object = {}): Promise<any> {
    const id = ++this.#lastCallId
    return new Promise((resolve, reject) => {
      if (this.#exitError) return reject(this.#exitError)
      this.#calls.set(id, { resolve, reject })
      this.process.send({ type: 'call', id, method, params })
    })
  }

  private settle({ type, id, value, error }: Message): void {
    if (type !== 'result') return
    const call = this.#calls.get(id)
    this.#calls.delete(id)
    if (error) call?.reject(new RemoteError(error))
    else call?.resolve(value)
  }
}
