/**
 * Processes contend for locks on a topology while its servers fail one after another, and processes are stopped and killed. Every event is
 * recorded in a history, which `test/support/histories/checker.ts` checks.
 */

import { HistoryChecker } from '../support/histories/checker.js'
import { FencedResource } from '../support/histories/fenced-resource.js'
import { type RunRecord, readEvents } from '../support/histories/history.js'
import { HistoryFile } from '../support/histories/history-file.js'
import { getOvertakeLimit } from '../support/histories/rules/fairness.js'
import { withModeOptions } from '../support/mode.mjs'
import type { ContendedLock, Contender } from '../support/processes/contender.js'
import { isExpectedResidue, TestRedis } from '../support/servers/redis.js'
import { Random } from '../support/util/random.mjs'
import { eventually } from '../support/util/until.js'
import { ContenderPool, PROCESSES } from './contender-pool.js'
import type { Deployment, Fault, Processes, Topology } from './topology.js'

const MUTEX_METHODS = ['acquire', 'using', 'acquire', 'using', 'lead', 'request'] as const
const READ_WRITE_METHODS = ['acquire', 'using', 'request'] as const
/** Names that are held briefly and as often as possible, some of them together, and one that is held long enough to overlap the faults. */
const CONTENDED: readonly ContendedLock[] = [
  { names: ['ledger'], methods: MUTEX_METHODS, holdMs: [1, 20], weight: 8 },
  { names: ['stock'], methods: MUTEX_METHODS, holdMs: [1, 20], weight: 8 },
  { names: ['stock', 'ledger'], holdMs: [1, 10], weight: 1 },
  { names: ['report'], holdMs: [100, 1_500], weight: 1 },
  { names: ['page'], recipe: { kind: 'write' }, methods: READ_WRITE_METHODS, holdMs: [1, 10], weight: 1 },
  { names: ['page'], recipe: { kind: 'read' }, methods: READ_WRITE_METHODS, holdMs: [1, 20], weight: 4 },
]
const SEMAPHORE = { kind: 'semaphore', limit: 3 } as const
const SEMAPHORE_CONTENDED: readonly ContendedLock[] = [
  { names: ['seats'], recipe: SEMAPHORE, holdMs: [1, 20], weight: 3 },
  { names: ['seats'], recipe: { ...SEMAPHORE, permits: 2 }, holdMs: [1, 20], weight: 1 },
]
const ONCE_CONTENDED: ContendedLock = { names: ['job'], methods: ['once', 'once', 'using'], holdMs: [1, 20], weight: 3 }
/** A block of this fraction of the lease leaves too little for a new holder, but does not lose the lock. */
const BLOCK_FRACTION = 0.4
/** The default of `handOverLimit`. */
const HAND_OVER_LIMIT = 16
/** The pause between faults, and the duration of a fault. */
const FAULT_GAP_MS = [1_000, 2_000] as const
const FAULT_MS = [1_000, 2_000] as const
/** A run with fewer holds is inconclusive. */
const MIN_HOLDS = 20
/** The time that a process gets to finish waiting, close its locksmith and exit. */
const EXIT_TIMEOUT_MS = 50_000
/** The time after which background cancellations have completed. */
const CLEANUP_TIMEOUT_MS = 20_000

export interface RunOptions {
  readonly seed: number
  readonly durationMs: number
  /** Continues after `durationMs` until every fault has occurred. Default: false. */
  readonly everyFault?: boolean
  /** The entry point of the halocksmith build that the processes use. Default: the current build. */
  readonly module?: string | undefined
  /** Replaces the topology's `graceMs`. With 0, a topology that loses writes must have violations. */
  readonly graceMs?: number | undefined
  /** Default: mutexes and a read-write lock, and a semaphore and `once()` if the topology supports them. */
  readonly contended?: readonly ContendedLock[]
  /** Whether processes are stopped and killed in addition to the server faults. Default: that of the topology. */
  readonly processesFail?: boolean
  /** Multiplies the topology's `recoverMs` and the time limits of calls and exits, for runs on a busy machine. Default: 1. */
  readonly timeoutFactor?: number
  /** Ends the run early. The history so far is still checked. */
  readonly signal?: AbortSignal
  /** Keeps the history even if there are no violations. Default: false. */
  readonly keep?: boolean
  /** The pause between two locks of a claim. Default: almost none. */
  readonly thinkMs?: readonly [min: number, max: number]
  /** Checks and discards the history of a long run at intervals. The callback runs each time, between two faults. */
  readonly checkpoint?: {
    readonly everyMs: number
    readonly onCheckpoint: (pool: ContenderPool, deployment: Deployment, summary: string) => Promise<void>
  }
}

export interface RunReport {
  /** The faults, the results and the seed. */
  readonly summary: string
  /** A description of each violation; empty if the run passed. */
  readonly violations: readonly string[]
  /** The path of the history, or of its last part. Only set if there are violations or `keep` is true. */
  readonly historyFile: string | undefined
}

export async function runHistory<S extends Deployment>(topology: Topology<S>, options: RunOptions): Promise<RunReport> {
  const deployment = await topology.start()
  try {
    return await new Run(topology, deployment, options).complete()
  } finally {
    await deployment.close()
  }
}

class Run<S extends Deployment> {
  readonly #history = new HistoryFile()
  readonly #random: Random
  readonly #contended: readonly ContendedLock[]
  readonly #pool: ContenderPool
  readonly #verdict: HistoryChecker
  readonly #signal: AbortSignal
  /** Undefined: the locksmith's default. */
  readonly #graceMs: number | undefined
  /** How often each fault was injected. */
  readonly #faultCounts = new Map<string, number>()

  constructor(
    private readonly topology: Topology<S>,
    private readonly deployment: S,
    private readonly options: RunOptions,
  ) {
    const { seed, thinkMs = [0, 10], checkpoint, signal = new AbortController().signal, contended } = options
    this.#random = new Random(seed)
    this.#signal = signal
    this.#graceMs = options.graceMs ?? (topology.guarantees.needsGracePeriod ? topology.ttlMs : undefined)
    this.#contended = contended ?? [
      ...CONTENDED,
      ...(topology.semaphores === false ? [] : SEMAPHORE_CONTENDED),
      ...(topology.once === false ? [] : [ONCE_CONTENDED]),
      ...(topology.extraContended ?? []),
    ]
    const resource = new FencedResource(this.#history)
    const sampled = checkpoint !== undefined
    const poolOptions = { seed, contended: this.#contended, thinkMs, sampled, module: options.module, graceMs: this.#graceMs }
    this.#pool = new ContenderPool(topology, deployment, poolOptions, this.#history, resource)
    const record = this.#createRunRecord()
    this.#verdict = new HistoryChecker({ ...record, kind: 'run', atNs: process.hrtime.bigint() })
    this.#history.record('run', record)
  }

  async complete(): Promise<RunReport> {
    const violations: string[] = []
    try {
      await this.#pool.start()
      await this.#injectFaults()
      await this.#settle()
      await this.#expectNothingLeft()
    } catch (error) {
      // Report instead of throwing: the history is most useful when the servers themselves misbehave.
      violations.push((error as Error).message)
    }
    await this.#pool.killAll()
    const historyFile = this.#history.path
    this.#verdict.add(readEvents(historyFile))
    this.#verdict.finish()
    violations.unshift(...this.#verdict.violations)
    const { entries } = this.#verdict
    if (entries < MIN_HOLDS) violations.push(`inconclusive: locks were held only ${entries} times`)
    const keep = violations.length > 0 || this.options.keep === true
    this.#history.close(keep)
    return { summary: this.#summarize(), violations, historyFile: keep ? historyFile : undefined }
  }

  #createRunRecord(): Omit<RunRecord, 'kind' | 'atNs'> {
    const { name, guarantees } = this.topology
    const { handOverLimit = HAND_OVER_LIMIT } = withModeOptions(this.deployment.source.options) as { handOverLimit?: number }
    const overtaken = guarantees.strictOrder ? { overtaken: getOvertakeLimit(PROCESSES, handOverLimit) } : {}
    const { exclusive, needsGracePeriod, revokedNames, servedWithinMs, tokenGapMs = needsGracePeriod ? undefined : 0 } = guarantees
    const warnings = [...(this.topology.warnings ?? []), ...(needsGracePeriod ? ['HALOCKSMITH_GRACE_PERIOD'] : [])]
    const { seed, timeoutFactor } = this.options
    return { topology: name, seed, exclusive, revokedNames, tokenGapMs, servedWithinMs, timeoutFactor, warnings, ...overtaken }
  }

  /** Injects faults one at a time. Every kind occurs once before any kind repeats. */
  async #injectFaults(): Promise<void> {
    const { durationMs, checkpoint, everyFault = false } = this.options
    const processesFail = this.options.processesFail ?? this.topology.processesFail ?? !this.topology.blocks
    const faults = [...this.topology.faults, ...(processesFail ? [this.#createStopFault(), this.#createKillFault()] : [])]
    if (processesFail || this.topology.blocks) faults.push(this.#createBlockFault())
    const endMs = performance.now() + durationMs
    let nextCheckpointMs = performance.now() + (checkpoint?.everyMs ?? Number.POSITIVE_INFINITY)
    const isUnfinished = () => performance.now() < endMs || (everyFault && this.#faultCounts.size < faults.length)
    for (let deck: Fault<S>[] = []; isUnfinished() && !this.#signal.aborted; ) {
      if (deck.length === 0) deck = this.#random.shuffle(faults)
      await this.#pool.runFor(this.#random.intInRange(FAULT_GAP_MS), this.#signal)
      const fault = deck.pop()
      if (fault !== undefined) await this.#inject(fault)
      if (checkpoint === undefined || performance.now() < nextCheckpointMs) continue
      nextCheckpointMs = performance.now() + checkpoint.everyMs
      await this.#checkSoFar()
      // Stop while the history with the violation still exists.
      if (this.#verdict.violations.length > 0) return
      await checkpoint.onCheckpoint(this.#pool, this.deployment, this.#verdict.summary)
    }
  }

  async #inject(fault: Fault<S>): Promise<void> {
    const { description } = fault
    const hitsServers = this.topology.faults.includes(fault)
    this.#faultCounts.set(description, (this.#faultCounts.get(description) ?? 0) + 1)
    if (hitsServers) this.#history.record('fault', { what: description })
    const recover = await fault.inject(this.deployment, this.#random, this.#getProcesses())
    await this.#pool.runFor(this.#random.intInRange(FAULT_MS), this.#signal)
    await recover()
    if (hitsServers) this.#history.record('calm', {})
  }

  #getProcesses(): Processes {
    const runFor = (durationMs: number) => this.#pool.runFor(durationMs, this.#signal)
    const stopHalf = async () => {
      const stopped = this.#random.shuffle(this.#pool.contenders).slice(0, PROCESSES / 2)
      await Promise.all(stopped.map((contender) => contender.pause()))
      const leasesEndMs = performance.now() + this.topology.ttlMs
      return async () => {
        await runFor(leasesEndMs - performance.now())
        for (const contender of stopped) contender.resume()
      }
    }
    return { count: PROCESSES, runFor, stopHalf }
  }

  /** Stops a process for longer than its leases, so that anything it writes after it resumes is stale. */
  #createStopFault(): Fault {
    return {
      description: 'a process is stopped (SIGSTOP)',
      inject: async (_, random) => {
        const contender = random.pick(this.#pool.contenders)
        await contender.pause()
        await this.#pool.runFor(this.topology.ttlMs, this.#signal)
        return () => contender.resume()
      },
    }
  }

  /** Two blocks of one process in a row can use up its lease. Where no lock may be lost, the processes therefore take turns. */
  #createBlockFault(): Fault {
    const { contenders } = this.#pool
    const takesTurns = this.topology.guarantees.servedWithinMs !== undefined
    let turn = this.options.seed
    return {
      description: 'a process blocks its event loop',
      inject: async (_, random) => {
        const durationMs = BLOCK_FRACTION * this.topology.ttlMs
        const contender = takesTurns ? (contenders.at(turn++ % contenders.length) as Contender) : random.pick(contenders)
        contender.block(random.pick(['timer', 'start', 'end']), durationMs)
        const endMs = performance.now() + durationMs
        return () => this.#pool.runFor(endMs - performance.now(), this.#signal)
      },
    }
  }

  #createKillFault(): Fault {
    return {
      description: 'a process is killed',
      inject: async (_, random) => {
        await this.#pool.killRandom(random)
        return () => this.#pool.replaceKilled()
      },
    }
  }

  async #checkSoFar(): Promise<void> {
    const rotatedNs = process.hrtime.bigint()
    this.#verdict.add(readEvents(await this.#pool.rotateHistory()))
    this.#verdict.checkUntil(rotatedNs)
  }

  async #settle(): Promise<void> {
    const { timeoutFactor = 1 } = this.options
    const recoverMs = this.topology.recoverMs * timeoutFactor + (this.#graceMs ?? 0)
    await this.deployment.waitUntilStable()
    const names = [...new Set(this.#contended.flatMap((contended) => contended.names))]
    this.#history.record('healed', { processes: this.#pool.contenders.map(({ label }) => label), names, recoverMs })
    // Wait longer than allowed, so that a late recovery is reported with its actual duration.
    await this.#pool.finish(2 * recoverMs, timeoutFactor * EXIT_TIMEOUT_MS)
  }

  /**
   * Expects only the last token of each name and expiring tombstones to remain. A claim that could not be canceled because its server was
   * unreachable expires with its lease, and is removed when the name is next used.
   */
  async #expectNothingLeft(): Promise<void> {
    const { allowedKeys = [] } = this.deployment
    await eventually(
      async () => {
        const cleaner = await this.#pool.startContender(0)
        await cleaner.shutDown(EXIT_TIMEOUT_MS, EXIT_TIMEOUT_MS)
        for (const server of await this.deployment.primaries()) {
          const redis = new TestRedis()
          redis.server = server
          await redis.expectEmpty('', (leftover) => isExpectedResidue(leftover) || allowedKeys.includes(leftover.key), 0)
        }
      },
      { timeoutMs: CLEANUP_TIMEOUT_MS * (this.options.timeoutFactor ?? 1), intervalMs: this.topology.ttlMs / 2 },
    )
  }

  #summarize(): string {
    const faults = [...this.#faultCounts].map(([description, times]) => (times === 1 ? description : `${description} (${times} times)`))
    return `${this.topology.name}, seed ${this.options.seed}: ${faults.join('; ')}\n  ${this.#verdict.summary}`
  }
}
