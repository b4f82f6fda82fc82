/** The program of a simulated process: it owns a locksmith, and records each call in the history. */

import type { Locksmith } from '../../../src/index.js'
import type { LockStore } from '../../../src/store/store.js'
import { type Call, type History, type Hold, type LockRequest, NEVER, type Participant, type Share } from '../history.js'
import type { Feature, Scenario } from '../scenario.js'
import type { SimulatedStore } from '../store.js'
import type { Dice } from '../world/dice.js'
import type { Link } from '../world/network.js'
import type { Package } from '../world/package.js'
import type { SimulatedProcess } from '../world/process.js'
import { createLimiter } from './limiter.js'

/** What all applications of a run share. */
export interface Deployment {
  readonly halocksmith: Package
  readonly store: SimulatedStore
  readonly history: History
  readonly applications: Application[]
  /** For each lock name, how many guarded transactions have written its data. */
  readonly commitCounts: Map<string, number>
  /** Sometimes injects a fault within the next few round trips of this application. */
  disturb(application: Application): void
  /** Ends this application now, and starts another process. */
  replace(application: Application, how: 'kill' | 'close'): void
  /** Starts a further process within a second, which closes its locksmith after this task. */
  startWorker(task: (worker: Application) => Promise<unknown>): void
}

/** `close()` gives callbacks two seconds, and waits for an unreachable store for 1.5 seconds. */
const CLOSE_LIMIT_MS = 3_500

export class Application implements Participant {
  readonly process: SimulatedProcess
  readonly scenario: Scenario
  readonly dice: Dice
  readonly locksmith: Locksmith
  readonly limiter: ReturnType<typeof createLimiter>
  readonly warnings: { code: string; atMs: number }[] = []
  readonly slotLossesMs: number[] = []
  closedAtMs = NEVER
  /** Tasks that have not finished. */
  taskCount = 0
  /** Those that may still wait for a lock, or hold one. */
  private requests: LockRequest[] = []
  private readonly store: LockStore | undefined

  constructor(
    readonly deployment: Deployment,
    readonly link: Link,
  ) {
    const { halocksmith, store, history, applications } = deployment
    this.process = link.process
    this.scenario = history.scenario
    this.dice = link.world.dice
    const options = store.open(halocksmith, link)
    this.store = options.store
    if (!this.scenario.hasPools) Object.defineProperty(this.store, 'hasPools', { value: undefined })
    this.locksmith = halocksmith.createLocksmith({
      ...options,
      name: this.process.name,
      ttlMs: this.scenario.leasesMs[0],
      handOverLimit: this.scenario.handOverLimit,
      graceMs: this.scenario.graceMs,
      onWarning: ({ code, message }) => {
        link.world.log?.(this.process, `warns: ${message}`)
        this.warnings.push({ code, atMs: this.process.nowMs })
      },
    })
    this.limiter = createLimiter(halocksmith, this.locksmith, this.scenario.rateLimit)
    history.participants.push(this)
    applications.push(this)
  }

  get isRunning(): boolean {
    return this.process.isAlive && this.closedAtMs === NEVER
  }

  uses(feature: Feature, probability = 0.3): boolean {
    return this.scenario.features.includes(feature) && this.dice.chance(probability)
  }

  log(subject: Call | Hold, text: string): void {
    this.process.world.log?.(this.process, `${('request' in subject ? subject.request : subject).label} ${text}`)
  }

  /** Starts a task in a turn of its own. */
  spawn(dueMs: number, task: () => Promise<unknown>): void {
    this.taskCount += 1
    this.process.at(dueMs, () => void task().finally(() => this.taskCount--))
  }

  /** Records a call, and resolves to its result, or to undefined if it fails. */
  call<T>(method: string, names: readonly string[], run: () => Promise<T>, limitMs = NEVER): Promise<T | undefined> {
    return this.record({ ...this.createCall(method, names), limitMs }, run, '')
  }

  request(
    method: string,
    names: readonly string[],
    share: Share,
    options: LockRequest['options'],
    run: (request: LockRequest) => Promise<unknown>,
  ) {
    const times = { lastReplyAtMs: this.link.repliesMs.at(-1) ?? -NEVER, abortedAtMs: NEVER, queuedAtMs: NEVER }
    const request: LockRequest = { ...this.createCall(method, names), ...times, share, options, holds: [] }
    options.signal?.addEventListener('abort', () => {
      request.abortedAtMs = this.process.nowMs
      if (request.settledAtMs === NEVER) this.log(request, 'is aborted')
    })
    this.deployment.history.requests.push(request)
    this.requests.push(request)
    return this.record(request, () => run(request), this.process.world.log ? ` for the share ${share} with ${JSON.stringify(options)}` : '')
  }

  /** Handles the event `halocksmith:waiting`, which a request also gets if it waits behind another one of this process. */
  onWaiting(name: string): void {
    const isOpen = ({ holds, settledAtMs }: LockRequest) => settledAtMs === NEVER || holds.at(-1)?.releasedAtMs === NEVER
    this.requests = this.requests.filter(isOpen)
    const [request, other] = this.requests.filter(({ names }) => names.includes(name))
    if (request !== undefined && other === undefined && request.holds.length === 0)
      request.queuedAtMs = Math.min(request.queuedAtMs, this.process.nowMs)
  }

  /** Handles the event `halocksmith:lost`. A callback of the rate limiter has no signal. */
  onLost(name: string): void {
    if (!name.endsWith(':concurrency')) return
    this.process.world.log?.(this.process, 'has lost a concurrency slot')
    this.slotLossesMs.push(this.process.nowMs)
  }

  async close(drainMs: number): Promise<void> {
    if (!this.isRunning) return
    this.closedAtMs = this.process.nowMs
    await this.call('close', [], () => this.locksmith.close({ drainMs }), drainMs + CLOSE_LIMIT_MS)
    await this.store?.close()
  }

  createCall(method: string, names: readonly string[]): Call {
    const label = `#${this.deployment.history.calls.length} ${method}(${names})`
    return { label, method, caller: this, names, calledAtMs: this.process.nowMs, settledAtMs: NEVER }
  }

  async record<T>(call: Call, run: () => Promise<T>, details: string): Promise<T | undefined> {
    this.deployment.history.calls.push(call)
    this.log(call, `is called${details}`)
    try {
      call.result = await run()
    } catch (error) {
      call.error = error as Error
    }
    call.settledAtMs = this.process.nowMs
    this.log(call, call.error ? `rejects: ${call.error.message}` : 'resolves')
    return call.result as T | undefined
  }
}
