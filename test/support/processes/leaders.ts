import type { AcquireOptions } from '../../../src/index.js'
import { type HistoryEvent, type HoldRecord, readEvents, sortByTime } from '../histories/history.js'
import { HistoryFile } from '../histories/history-file.js'
import { ExclusionRule, getProcessLabel } from '../histories/rules/exclusion.js'
import { until } from '../util/until.js'
import { spawnWorker, type Worker } from './processes.js'
import { measureStall } from './stall.js'

/** How a candidate is stopped: by SIGKILL, by aborting the signal passed to `lead()`, or by `close()`. */
export const STOP_METHODS = ['kill', 'stop', 'close'] as const
export type StopMethod = (typeof STOP_METHODS)[number]

/** The time until a new leader took over, and for how much of that time the machine may have stalled. */
export interface LeaderChange {
  readonly method: StopMethod
  readonly tookMs: number
  readonly stallMs: number
}

const NS_PER_MS = 1e6

/** Candidate processes in one leader election, and their history. */
export class LeaderCandidates {
  readonly #history = new HistoryFile()
  readonly #workers = new Map<string, Worker>()
  #started = 0

  constructor(
    private readonly store: { readonly url: string },
    private readonly options: AcquireOptions,
  ) {}

  /** Starts another candidate, and resolves when it is connected. */
  async start(): Promise<void> {
    const label = `p${++this.#started}`
    const { options, store } = this
    const args = { label, name: 'leader', options, historyFile: this.#history.path, locksmith: { url: store.url } }
    const worker = spawnWorker('leader.mjs', args)
    this.#workers.set(label, worker)
    await worker.next('ready')
  }

  get labels(): string[] {
    return [...this.#workers.keys()]
  }

  /** Resolves to the current leader, as soon as there is one that was elected after `afterNs`. */
  async waitForLeader(afterNs = 0n): Promise<{ label: string; sinceNs: bigint }> {
    const findLeader = () => {
      const events = this.#events()
      const last = events.findLast((event): event is HoldRecord => event.kind === 'in')
      if (last === undefined || last.atNs <= afterNs) return undefined
      const label = getProcessLabel(last.holder)
      const hasEnded = events.some((event) => event.atNs >= last.atNs && endsLeadership(event, label))
      return hasEnded ? undefined : { label, sinceNs: last.atNs }
    }
    return until(findLeader, { description: 'a leader is elected', timeoutMs: 20_000 })
  }

  /** Stops a candidate, and resolves when its process has exited. */
  async stop(label: string, method: StopMethod): Promise<void> {
    const worker = this.#workers.get(label) as Worker
    this.#workers.delete(label)
    if (method === 'kill') {
      this.#history.record('killed', { process: label })
      await worker.kill()
      return
    }
    worker.send({ type: method })
    const { code } = await worker.exited
    if (code !== 0) throw new Error(`${label} exited with code ${code}: ${worker.output}`)
  }

  /** Stops the leader, and resolves when another candidate has taken over. */
  async replaceLeader(method: StopMethod): Promise<LeaderChange> {
    const { label, sinceNs } = await this.waitForLeader()
    const { result, stallMs } = await measureStall(async () => {
      const ended = this.stop(label, method)
      const next = await this.waitForLeader(sinceNs)
      await ended
      return next
    })
    const endEvent = this.#events().findLast((event) => endsLeadership(event, label)) as HistoryEvent
    return { method, tookMs: Number(result.sinceNs - endEvent.atNs) / NS_PER_MS, stallMs }
  }

  /** Pauses the leader until another candidate has taken over. */
  async pauseLeader(): Promise<void> {
    const { label, sinceNs } = await this.waitForLeader()
    const worker = this.#workers.get(label) as Worker
    await worker.pause()
    await this.waitForLeader(sinceNs).finally(() => worker.resume())
  }

  /** Stops all candidates. Returns the violations: concurrent leaders whose signals had not aborted, or a token that did not increase. */
  async close(): Promise<string[]> {
    await Promise.all(this.labels.map((label) => this.stop(label, 'stop')))
    const rule = new ExclusionRule(true)
    const violations = this.#events().flatMap((event) => rule.check(event))
    this.#history.close(violations.length > 0)
    return violations
  }

  #events(): HistoryEvent[] {
    return sortByTime(readEvents(this.#history.path))
  }
}

function endsLeadership(event: HistoryEvent, label: string): boolean {
  return event.kind === 'out' ? getProcessLabel(event.holder) === label : event.kind === 'killed' && event.process === label
}
