/** The contending processes of a run. Some live for the whole run; the others are killed and replaced. */

import { setTimeout as delay } from 'node:timers/promises'
import type { FencedResource } from '../support/histories/fenced-resource.js'
import type { HistoryFile } from '../support/histories/history-file.js'
import { type ContendedLock, Contender } from '../support/processes/contender.js'
import type { Random } from '../support/util/random.mjs'
import type { Deployment, Topology } from './topology.js'

export const PROCESSES = 4
const CLAIMS = 4
/** The number of processes that are never killed. */
const NEVER_KILLED = 2
/** How often `pause` checks that all processes are alive. */
const LIVENESS_POLL_MS = 100
/** The distance between process seeds. Claims count up from their process's seed, so each claim gets a distinct one. */
const SEED_STRIDE = 1_000

export interface ContenderPoolOptions {
  readonly seed: number
  readonly contended: readonly ContendedLock[]
  readonly thinkMs: readonly [min: number, max: number]
  readonly sampled: boolean
  readonly module: string | undefined
  readonly graceMs: number | undefined
}

export class ContenderPool {
  /** The live processes, starting with those that are never killed. */
  readonly contenders: Contender[] = []
  #started = 0

  constructor(
    private readonly topology: Pick<Topology, 'ttlMs' | 'blocks' | 'guarantees'>,
    private readonly deployment: Deployment,
    private readonly options: ContenderPoolOptions,
    readonly history: HistoryFile,
    private readonly resource: FencedResource,
  ) {}

  async start(): Promise<void> {
    const results = await Promise.allSettled(Array.from({ length: PROCESSES }, () => this.startContender(CLAIMS)))
    for (const result of results) if (result.status === 'fulfilled') this.contenders.push(result.value)
    for (const result of results) if (result.status === 'rejected') throw result.reason
    for (const contender of this.contenders) contender.startContending()
  }

  /** Starts a process without adding it to `contenders`. */
  startContender(claims: number): Promise<Contender> {
    const label = `p${++this.#started}`
    const { seed, contended, thinkMs, sampled, module, graceMs } = this.options
    const { source, slowSource = source } = this.deployment
    // Of four processes, one is fast, one blocks, one has a delayed connection, and one is slow in both ways.
    const connection = this.#started % 4 >= 2 ? slowSource : source
    const args = {
      module,
      servedWithinMs: this.topology.guarantees.servedWithinMs,
      source: graceMs === undefined ? connection : { ...connection, options: { ...connection.options, graceMs } },
      blocks: this.topology.blocks === true && this.#started % 2 === 0,
      label,
      seed: seed + this.#started * SEED_STRIDE,
      contended,
      claims,
      ttlMs: this.topology.ttlMs,
      thinkMs,
      sampled,
    }
    return Contender.start(args, this.history, this.resource)
  }

  /** The processes that live for the whole run. */
  get longLived(): readonly Contender[] {
    return this.contenders.slice(0, NEVER_KILLED)
  }

  /** Kills a random process, regardless of what it holds or waits for. */
  async killRandom(random: Random): Promise<void> {
    const victim = random.pick(this.contenders.slice(NEVER_KILLED))
    this.contenders.splice(this.contenders.indexOf(victim), 1)
    await victim.kill()
  }

  /** Kills all processes that have not exited. */
  async killAll(): Promise<void> {
    await Promise.all(this.contenders.filter(({ process }) => !process.hasExited).map((contender) => contender.kill()))
  }

  /** Replaces the killed processes. */
  async replaceKilled(): Promise<void> {
    while (this.contenders.length < PROCESSES) {
      const contender = await this.startContender(CLAIMS)
      this.contenders.push(contender)
      contender.startContending()
    }
  }

  /** Switches all processes to a new history file. Returns the path of the previous file, which is then complete. */
  async rotateHistory(): Promise<string> {
    const previousPath = this.history.rotate()
    await Promise.all(this.contenders.map((contender) => contender.rotateHistory()))
    return previousPath
  }

  /** Lets all processes finish and exit. */
  async finish(waitMs: number, withinMs: number): Promise<void> {
    await Promise.all(this.contenders.map((contender) => contender.shutDown(waitMs, withinMs)))
  }

  /**
   * Lets the processes run for `durationMs`, or until `signal` aborts.
   *
   * @throws Error if a process exits unexpectedly
   */
  async runFor(durationMs: number, signal: AbortSignal): Promise<void> {
    const endMs = performance.now() + durationMs
    for (let leftMs = durationMs; leftMs > 0 && !signal.aborted; leftMs = endMs - performance.now()) {
      await delay(Math.min(leftMs, LIVENESS_POLL_MS))
      const exited = this.contenders.find(({ process }) => process.hasExited)
      if (exited) throw new Error(`process ${exited.label} exited unexpectedly\n${exited.process.output}`)
    }
  }
}
