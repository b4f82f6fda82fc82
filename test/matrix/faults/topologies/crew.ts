/** The processes of a run: some stay for all of it, others are killed and replaced. */

import { setTimeout as delay } from 'node:timers/promises'
import type { FencedResource } from '../../../support/histories/fenced-resource.js'
import type { HistoryFile } from '../../../support/histories/history-file.js'
import { type Contended, Contender } from '../../../support/processes/contender.js'
import type { Random } from '../../../support/util/random.mjs'
import type { Site, Topology } from './topology.js'

export const PROCESSES = 4
const CLAIMS = 4
/** Of these, whatever happens. */
const NEVER_KILLED = 2
/** How often it is looked whether all of them live. */
const LOOK_MS = 100
/** Seeds of processes are so far apart that their claims, which count on from them, have their own. */
const SEEDS_EACH = 1_000

export interface CrewOptions {
  readonly seed: number
  readonly contended: readonly Contended[]
  readonly thinkMs: readonly [least: number, most: number]
  readonly sampled: boolean
}

export class Crew {
  /** Alive, those that stay first. */
  readonly contenders: Contender[] = []
  #started = 0

  constructor(
    private readonly topology: Pick<Topology, 'ttlMs'>,
    private readonly site: Site,
    private readonly options: CrewOptions,
    readonly history: HistoryFile,
    private readonly resource: FencedResource,
  ) {}

  async start(): Promise<void> {
    const all = await Promise.allSettled(Array.from({ length: PROCESSES }, () => this.startOne(CLAIMS)))
    for (const one of all) if (one.status === 'fulfilled') this.contenders.push(one.value)
    for (const one of all) if (one.status === 'rejected') throw one.reason
    for (const contender of this.contenders) contender.go()
  }

  /** Another process, which is not one of these. */
  startOne(claims: number): Promise<Contender> {
    const label = `p${++this.#started}`
    const { seed, contended, thinkMs, sampled } = this.options
    const { source } = this.site
    const args = { source, label, seed: seed + this.#started * SEEDS_EACH, contended, claims, ttlMs: this.topology.ttlMs, thinkMs, sampled }
    return Contender.start(args, this.history, this.resource)
  }

  /** Those that live as long as the run does. */
  get elders(): readonly Contender[] {
    return this.contenders.slice(0, NEVER_KILLED)
  }

  /** Kills one, whatever it holds and waits for. */
  async kill(random: Random): Promise<void> {
    const victim = random.pick(this.contenders.slice(NEVER_KILLED))
    this.contenders.splice(this.contenders.indexOf(victim), 1)
    await victim.kill()
  }

  /** Those that have not come to their end. */
  async killAll(): Promise<void> {
    await Promise.all(this.contenders.filter(({ process }) => !process.ended).map((contender) => contender.kill()))
  }

  /** As many as there were. */
  async fill(): Promise<void> {
    while (this.contenders.length < PROCESSES) {
      const contender = await this.startOne(CLAIMS)
      this.contenders.push(contender)
      contender.go()
    }
  }

  /** All histories go on in another file. Returns the path of the one before, which is whole. */
  async turn(): Promise<string> {
    const before = this.history.turn()
    await Promise.all(this.contenders.map((contender) => contender.turn()))
    return before
  }

  /** Ends all of them. */
  async settle(waitMs: number, withinMs: number): Promise<void> {
    await Promise.all(this.contenders.map((contender) => contender.settle(waitMs, withinMs)))
  }

  /**
   * Lets them be for a while; not for longer than until `signal` aborts.
   *
   * @throws Error when a process has ended that nobody has ended
   */
  async pause(ms: number, signal: AbortSignal): Promise<void> {
    const end = performance.now() + ms
    for (let leftMs = ms; leftMs > 0 && !signal.aborted; leftMs = end - performance.now()) {
      await delay(Math.min(leftMs, LOOK_MS))
      const ended = this.contenders.find(({ process }) => process.ended)
      if (ended) throw new Error(`process ${ended.label} has ended\n${ended.process.output}`)
    }
  }
}
