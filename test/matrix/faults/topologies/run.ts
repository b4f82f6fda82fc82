/**
 * Processes contend for locks on a topology while, one after the other, its servers fail, and processes are stopped and killed. All that
 * happens is written down; `test/support/histories/verdict.ts` judges it.
 */

import { FencedResource } from '../../../support/histories/fenced-resource.js'
import { type RunRecord, readEvents } from '../../../support/histories/history.js'
import { HistoryFile } from '../../../support/histories/history-file.js'
import { overtakenAtMost } from '../../../support/histories/rules/order.js'
import { Verdict } from '../../../support/histories/verdict.js'
import { inMode } from '../../../support/mode.mjs'
import type { Contended } from '../../../support/processes/contender.js'
import { isTrace, TestRedis } from '../../../support/servers/redis.js'
import { Random } from '../../../support/util/random.mjs'
import { eventually } from '../../../support/util/until.js'
import { Crew, PROCESSES } from './crew.js'
import type { Fault, Site, Topology } from './topology.js'

/** Names that are held for a moment, as often as possible, some of them together; one that is held so long that its holders meet the faults. */
const CONTENDED: readonly Contended[] = [
  { names: ['ledger'], holdMs: [1, 20], weight: 8 },
  { names: ['stock'], holdMs: [1, 20], weight: 8 },
  { names: ['stock', 'ledger'], holdMs: [1, 10], weight: 1 },
  { names: ['report'], holdMs: [100, 1_500], weight: 1 },
  { names: ['page'], recipe: { kind: 'write' }, holdMs: [1, 10], weight: 1 },
  { names: ['page'], recipe: { kind: 'read' }, holdMs: [1, 20], weight: 4 },
]
const SEATS = { kind: 'semaphore', limit: 3 } as const
const COUNTED: readonly Contended[] = [
  { names: ['seats'], recipe: SEATS, holdMs: [1, 20], weight: 3 },
  { names: ['seats'], recipe: { ...SEATS, permits: 2 }, holdMs: [1, 20], weight: 1 },
]
/** What hands locks on inside a process unless it is told otherwise. */
const HAND_OVER_LIMIT = 16
/** From one fault to the next, and how long one lasts. */
const CALM_MS = [1_000, 2_000] as const
const FAULT_MS = [1_000, 2_000] as const
/** With fewer a run says nothing. */
const LEAST_HOLDS = 20
/** Processes that come to an end: they wait, close, and end. */
const END_MS = 50_000
/** What is taken back in the background is gone by then. */
const CLEAN_MS = 20_000

export interface RunOptions {
  readonly seed: number
  readonly forMs: number
  /** Default: mutexes, a read-write lock, and a semaphore where the topology has them. */
  readonly contended?: readonly Contended[]
  /** Whether processes are stopped and killed beside what befalls servers; default true. */
  readonly processesFail?: boolean
  /** How many times as long as the topology promises it may take to recover, where many others are at work on the machine; default 1. */
  readonly patience?: number
  /** Ends it earlier, with the verdict on what was until then. */
  readonly signal?: AbortSignal
  /** Keeps the history though all is well; default false. */
  readonly keep?: boolean
  /** From one lock to the next; default: at once. */
  readonly thinkMs?: readonly [least: number, most: number]
  /** A long run is judged as it goes on, and forgotten; `beat` is called each time, between two faults. */
  readonly pulse?: {
    readonly everyMs: number
    readonly beat: (crew: Crew, site: Site, summary: string) => Promise<void>
  }
}

export interface RunReport {
  /** What was done, and what came of it; with the seed. */
  readonly story: string
  /** What must not be, in words; empty when all was well. */
  readonly wrong: readonly string[]
  /** Where the history is, or its last part, if something is wrong or it was to be kept. */
  readonly historyFile: string | undefined
}

export async function runHistory<S extends Site>(topology: Topology<S>, options: RunOptions): Promise<RunReport> {
  const site = await topology.start()
  try {
    return await new Run(topology, site, options).complete()
  } finally {
    await site.close()
  }
}

class Run<S extends Site> {
  readonly #history = new HistoryFile()
  readonly #random: Random
  readonly #contended: readonly Contended[]
  readonly #crew: Crew
  readonly #verdict: Verdict
  readonly #signal: AbortSignal
  /** What struck, and how often. */
  readonly #struck = new Map<string, number>()

  constructor(
    private readonly topology: Topology<S>,
    private readonly site: S,
    private readonly options: RunOptions,
  ) {
    const { seed, thinkMs = [0, 10], pulse, signal = new AbortController().signal, contended } = options
    this.#random = new Random(seed)
    this.#signal = signal
    this.#contended = contended ?? [...CONTENDED, ...(topology.semaphores === false ? [] : COUNTED)]
    const resource = new FencedResource(this.#history)
    const crewOptions = { seed, contended: this.#contended, thinkMs, sampled: pulse !== undefined }
    this.#crew = new Crew(topology, site, crewOptions, this.#history, resource)
    const record = this.#record()
    this.#verdict = new Verdict({ ...record, kind: 'run', atNs: process.hrtime.bigint() })
    this.#history.note('run', record)
  }

  async complete(): Promise<RunReport> {
    const wrong: string[] = []
    try {
      await this.#crew.start()
      await this.#strikeAll()
      await this.#settle()
      await this.#expectNothingLeft()
    } catch (error) {
      // Where the servers themselves don't do as they should, the history is all the more needed.
      wrong.push((error as Error).message)
    }
    await this.#crew.killAll()
    const historyFile = this.#history.path
    this.#verdict.add(readEvents(historyFile))
    this.#verdict.finish()
    wrong.unshift(...this.#verdict.wrong)
    const { entries } = this.#verdict
    if (entries < LEAST_HOLDS) wrong.push(`locks were held ${entries} times only: that says nothing`)
    const keep = wrong.length > 0 || this.options.keep === true
    this.#history.close(keep)
    return { story: this.#story(), wrong, historyFile: keep ? historyFile : undefined }
  }

  #record(): Omit<RunRecord, 'kind' | 'atNs'> {
    const { name, promises, warnings = [] } = this.topology
    const { handOverLimit = HAND_OVER_LIMIT } = inMode(this.site.source.options) as { handOverLimit?: number }
    const overtaken = promises.inOrder ? { overtaken: overtakenAtMost(PROCESSES, handOverLimit) } : {}
    return { topology: name, seed: this.options.seed, exclusive: promises.exclusive, warnings, ...overtaken }
  }

  /** Faults one after the other, each kind of them before one comes again. */
  async #strikeAll(): Promise<void> {
    const { forMs, pulse, processesFail = true } = this.options
    const all = [...this.topology.faults, ...(processesFail ? [this.#standStill(), this.#killed()] : [])]
    const end = performance.now() + forMs
    let nextBeat = performance.now() + (pulse?.everyMs ?? Number.POSITIVE_INFINITY)
    for (let deck: Fault<S>[] = []; performance.now() < end && !this.#signal.aborted; ) {
      if (deck.length === 0) deck = this.#random.shuffle(all)
      await this.#crew.pause(this.#random.within(CALM_MS), this.#signal)
      const fault = deck.pop()
      if (fault !== undefined) await this.#strike(fault)
      if (pulse === undefined || performance.now() < nextBeat) continue
      nextBeat = performance.now() + pulse.everyMs
      await this.#judgeSoFar()
      // Its history is still there.
      if (this.#verdict.wrong.length > 0) return
      await pulse.beat(this.#crew, this.site, this.#verdict.summary)
    }
  }

  async #strike(fault: Fault<S>): Promise<void> {
    const { what } = fault
    const hitsServers = this.topology.faults.includes(fault)
    this.#struck.set(what, (this.#struck.get(what) ?? 0) + 1)
    if (hitsServers) this.#history.note('fault', { what })
    const over = await fault.strike(this.site, this.#random)
    await this.#crew.pause(this.#random.within(FAULT_MS), this.#signal)
    await over()
    if (hitsServers) this.#history.note('calm', {})
  }

  /** No server fails, but a process does: when it goes on its leases are over, and whatever it writes then comes too late. */
  #standStill(): Fault {
    return {
      what: 'a process stands still',
      strike: async (_, random) => {
        const contender = random.pick(this.#crew.contenders)
        await contender.stop()
        await this.#crew.pause(this.topology.ttlMs, this.#signal)
        return () => contender.goOn()
      },
    }
  }

  #killed(): Fault {
    return {
      what: 'a process is killed',
      strike: async (_, random) => {
        await this.#crew.kill(random)
        return () => this.#crew.fill()
      },
    }
  }

  async #judgeSoFar(): Promise<void> {
    const turnedNs = process.hrtime.bigint()
    this.#verdict.add(readEvents(await this.#crew.turn()))
    this.#verdict.judgeUntil(turnedNs)
  }

  async #settle(): Promise<void> {
    const recoverMs = this.topology.recoverMs * (this.options.patience ?? 1)
    await this.site.settled()
    const names = [...new Set(this.#contended.flatMap((contended) => contended.names))]
    this.#history.note('healed', { processes: this.#crew.contenders.map(({ label }) => label), names, recoverMs })
    // Longer than they may: what comes late is told with the time that it took.
    await this.#crew.settle(2 * recoverMs, END_MS)
  }

  /**
   * Nothing is left of the names but their last tokens, and marks that expire. What nobody could take back, because its server was away, is
   * over with its lease, and goes when the name is used again.
   */
  async #expectNothingLeft(): Promise<void> {
    const { ownKeys = [] } = this.site
    await eventually(
      async () => {
        const witness = await this.#crew.startOne(0)
        await witness.settle(END_MS, END_MS)
        for (const server of await this.site.primaries()) {
          const redis = new TestRedis()
          redis.server = server
          await redis.expectEmpty('', (left) => isTrace(left) || ownKeys.includes(left.key), 0)
        }
      },
      { timeoutMs: CLEAN_MS, everyMs: this.topology.ttlMs / 2 },
    )
  }

  #story(): string {
    const faults = [...this.#struck].map(([what, times]) => (times === 1 ? what : `${what} (${times} times)`))
    return `${this.topology.name}, seed ${this.options.seed}: ${faults.join('; ')}\n  ${this.#verdict.summary}`
  }
}
