/** The test side of the processes that contend for locks while faults are injected. */

import { setTimeout as delay } from 'node:timers/promises'
import type { FencedResource } from '../histories/fenced-resource.js'
import type { LockMethod } from '../histories/history.js'
import type { HistoryFile } from '../histories/history-file.js'
import { spawnWorker, type Worker } from './processes.js'
import type { LockSpec } from './workers/lock-specs.mjs'

/** How a process connects to the store. Must be structured-cloneable. */
export interface ConnectionSpec {
  /** The options of the process's locksmith. */
  readonly options: Readonly<Record<string, unknown>>
  /** An external client for the process to create. Default: the built-in client. */
  readonly client?: ExternalClientSpec
}

export interface ExternalClientSpec {
  readonly module: string
  /** The name of a factory function or class that the module exports. */
  readonly make: string
  readonly args: readonly unknown[]
}

/** A lock that the processes contend for. */
export interface ContendedLock {
  /** Multiple names are acquired as one lock. */
  readonly names: readonly string[]
  /** Default: the locksmith's own methods. */
  readonly recipe?: LockSpec
  /** Each claim uses one of these at random. Default: `acquire` and `using`. */
  readonly methods?: readonly LockMethod[]
  /** The range of hold times. */
  readonly holdMs: readonly [min: number, max: number]
  /** How often this lock is chosen, relative to the others. */
  readonly weight: number
}

/** Where a process blocks its event loop: in an unrelated timer, or in the first or last statement under a lock. */
export type BlockPoint = 'timer' | 'start' | 'end'

export interface ContenderArgs {
  /** The entry point of the halocksmith build to test. Default: the current build. */
  readonly module: string | undefined
  /** Whether the process blocks its event loop briefly at random. */
  readonly blocks: boolean
  /** The `waitMs` of every claim that waits. Undefined: random and short. */
  readonly servedWithinMs: number | undefined
  readonly source: ConnectionSpec
  /** Identifies the process in the history. */
  readonly label: string
  /** Seeds the random behavior of the process's claims. */
  readonly seed: number
  readonly contended: readonly ContendedLock[]
  /** Number of concurrent claims. */
  readonly claims: number
  readonly ttlMs: number
  /** The range of pauses between a release and the next acquire. */
  readonly thinkMs: readonly [min: number, max: number]
  readonly historyFile: string
  /** Enables resource usage samples for leak detection, which slows the process down. */
  readonly sampled: boolean
}

/** Startup takes a second, or more than half a minute on a heavily loaded machine. */
const START_TIMEOUT_MS = 120_000

export class Contender {
  private constructor(
    readonly label: string,
    readonly process: Worker,
    private readonly history: HistoryFile,
  ) {}

  /** Starts a process, and resolves after its warm-up acquire. */
  static async start(args: Omit<ContenderArgs, 'historyFile'>, history: HistoryFile, resource: FencedResource): Promise<Contender> {
    const worker = spawnWorker('contender.mjs', { ...args, historyFile: history.path })
    worker.onMessage(({ type, id, name, holder, fencingToken }) => {
      if (type !== 'write') return false
      worker.send({ type: 'written', id, accepted: resource.write({ name, holder, fencingToken }) })
      return true
    })
    try {
      await worker.next('ready', START_TIMEOUT_MS)
    } catch (error) {
      await worker.kill()
      throw error
    }
    return new Contender(args.label, worker, history)
  }

  /** Starts contending. */
  startContending(): void {
    this.process.send({ type: 'go' })
  }

  /** Switches the process to the current history file. */
  async rotateHistory(): Promise<void> {
    this.process.send({ type: 'turn', file: this.history.path })
    await this.process.next('turned')
  }

  async sample(): Promise<Record<string, number>> {
    this.process.send({ type: 'sample' })
    return (await this.process.next('sampled')).sample
  }

  /** Sends SIGKILL, even if the process holds locks. */
  async kill(): Promise<void> {
    this.history.record('killed', { process: this.label })
    await this.process.kill()
  }

  /** Makes the process block its event loop when it next reaches `point`. */
  block(point: BlockPoint, durationMs: number): void {
    this.process.send({ type: 'block', point, durationMs })
  }

  /** Sends SIGSTOP. */
  async pause(): Promise<void> {
    this.history.record('stopped', { process: this.label })
    await this.process.pause()
  }

  /** Sends SIGCONT. */
  resume(): void {
    // Record this first, so that the process's next events have later timestamps.
    this.history.record('continued', { process: this.label })
    this.process.resume()
  }

  /** Stops contending, acquires each lock once more with `waitMs`, closes and exits. The process is killed if this exceeds `withinMs`. */
  async shutDown(waitMs: number, withinMs: number): Promise<void> {
    const { process, label } = this
    process.send({ type: 'settle', waitMs })
    const cancelTimeout = new AbortController()
    const timeout = delay(withinMs, null, { signal: cancelTimeout.signal }).catch(() => null)
    const exit = await Promise.race([process.exited, timeout])
    cancelTimeout.abort()
    if (exit === null) await process.kill()
    this.history.record('ended', { process: label, code: exit?.code ?? null, output: process.output })
  }
}
