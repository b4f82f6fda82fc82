/** The connections between the processes and the database, and the faults of single messages. */

import type { Scenario } from '../scenario.js'
import type { SimulatedProcess } from './process.js'
import type { Period, World } from './world.js'

/** The longest delay of one message, or of one step of a request. */
const MAX_DELAY_MS = 8_000
export const SLOW_JITTER = 0.05

/** The server's work on one request. Other requests can run at each `yield`, which may give a delay in milliseconds, or an exact time. */
export type Steps<T> = Generator<number | { readonly untilMs: number } | undefined, T>

/** Returns a request that the server executes in one step. */
export function* atomically<T>(execute: () => T): Steps<T> {
  yield* []
  return execute()
}

/** A part of a link that leads to one server of a quorum. */
interface Branch {
  readonly parent: Link
  /** Where its faults are recorded. Undefined if it has none of its own. */
  readonly faults: Period[] | undefined
}

/** The network path of one process. */
/** The label of a request that even a blocked server replies to. That reply does not count as a response of the store. */
export const PROBE = 'a probe'

export class Link {
  readonly connections: Set<{ reset(): void }>
  /** When the process received replies to requests of the store. */
  readonly repliesMs: number[] = []
  /** When a reply completed a majority of a quorum. {@link repliesMs} has the earliest reply of that majority. */
  readonly majoritiesMs: number[] = []
  onDelay: ((period: Period) => void) | undefined
  readonly world: World
  private readonly faults: Period[] | undefined
  private partitionEndMs = 0

  constructor(
    readonly process: SimulatedProcess,
    readonly scenario: Scenario,
    /** The usual time of a message in one direction. */
    readonly latencyMs: number,
    private readonly outages: readonly Period[],
    private readonly branch?: Branch,
  ) {
    this.world = process.world
    this.connections = branch?.parent.connections ?? new Set()
    this.onDelay = branch?.parent.onDelay
    this.faults = branch === undefined ? process.disturbances : branch.faults
  }

  get isServerDown(): boolean {
    return this.outages.some(({ untilMs }) => untilMs > this.world.nowMs)
  }

  /** Messages are held back until this time. */
  get partitionedUntilMs(): number {
    return Math.max(this.partitionEndMs, this.branch?.parent.partitionedUntilMs ?? 0)
  }

  /** The share by which the time of a message varies. A slow process keeps close to the round trip that the guarantees name. */
  get jitter(): number {
    return this.latencyMs > this.scenario.maxLatencyMs ? SLOW_JITTER : 0.5
  }

  partition(durationMs: number): void {
    this.partitionEndMs = Math.max(this.partitionEndMs, this.world.nowMs + durationMs)
    this.disturb(`partitioned${this.branch ? ' from one server' : ''} for ${durationMs.toFixed(0)} ms`, this.partitionEndMs)
  }

  getArrivalMs(sentMs: number, label: string, latencyMs = this.latencyMs): number {
    const { dice } = this.world
    const arrivalMs = Math.max(sentMs, this.partitionedUntilMs) + latencyMs * (1 + this.jitter * dice.between(-1, 1))
    if (!this.suffers('delay')) return arrivalMs
    const delayMs = dice.chance(0.5) ? dice.logUniform(5, MAX_DELAY_MS) : dice.between(0, MAX_DELAY_MS / 2)
    const period = this.disturb(`${label} is delayed by ${delayMs.toFixed(0)} ms`, arrivalMs + delayMs)
    this.onDelay?.(period)
    return period.untilMs
  }

  /** May reset the connection, or lose the message. Then it returns the silence that follows, which ends when the connection is closed. */
  transmit(label: string, connection: { reset(): void }): Period | undefined {
    if (this.suffers('loss')) return this.disturb(`${label} is lost, and the connection goes silent`, Number.POSITIVE_INFINITY)
    if (!this.suffers('reset')) return undefined
    this.disturb(`the connection is reset during ${label}`, this.process.nowMs + 2 * this.latencyMs + 1)
    connection.reset()
    return undefined
  }

  losesNotification(): boolean {
    return this.suffers('lostNotification') && Boolean(this.disturb('a notification is lost', this.world.nowMs + 1))
  }

  /** Decides whether a fault affects the current message. */
  private suffers(fault: keyof Scenario['messageFaults']): boolean {
    const { world, scenario } = this
    return this.faults !== undefined && world.nowMs < scenario.faultsEndMs && world.dice.chance(scenario.messageFaults[fault])
  }

  private disturb(description: string, untilMs: number): Period {
    this.world.log?.('net', `FAULT ${this.process.name}: ${description}`)
    const period = { fromMs: this.world.nowMs, untilMs, process: this.process }
    this.faults?.push(period)
    return period
  }
}

interface Request {
  readonly label: string
  readonly steps: Steps<unknown>
  resolve(result: any): void
  reject(error: unknown): void
}

/** Sends one request at a time, as the SQL drivers do. A request that was sent can still be executed after its connection has closed. */
export class Connection {
  isClosed = false
  /** The connection belongs to the application, and not to the store. */
  isTransaction = false
  /** The server does not notice that a silent connection was closed. */
  isOpenOnServer = true
  /** The server has accepted the connection. */
  private isAccepted = false
  private silence: Period | undefined
  private readonly requests: Request[] = []

  constructor(
    readonly link: Link,
    private readonly onReset?: (error: Error) => void,
  ) {
    link.connections.add(this)
  }

  get requestCount(): number {
    return this.requests.length
  }

  request<T>(label: string, steps: Steps<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.isClosed) reject(createNetworkError())
      else if (this.requests.push({ label, steps, resolve, reject }) === 1) this.sendNext()
    })
  }

  /** Sends a notification from the server. It can overtake replies, as it does on a connection of its own. */
  notify(deliver: () => void): void {
    const { link } = this
    if (!link.losesNotification() && this.silence === undefined)
      link.process.at(link.getArrivalMs(link.world.nowMs, 'a notification'), () => this.isClosed || deliver())
  }

  close(code?: string): void {
    if (this.isClosed) return
    this.isClosed = true
    this.link.connections.delete(this)
    if (this.silence === undefined) this.isOpenOnServer = false
    else this.silence.untilMs = this.link.process.nowMs
    for (const { reject } of this.requests.splice(0)) reject(createNetworkError(code))
  }

  reset(code?: string): void {
    const { process, world, latencyMs } = this.link
    this.isOpenOnServer = false
    process.at(world.nowMs + latencyMs, () => {
      if (this.isClosed) return
      this.close(code)
      this.onReset?.(createNetworkError(code))
    })
  }

  private sendNext(): void {
    const { link } = this
    const [request] = this.requests
    if (request === undefined || !link.process.isAlive || !this.transmits(request.label)) return
    link.world.at(link.getArrivalMs(link.process.nowMs, request.label), () => this.execute(request))
  }

  private execute(request: Request): void {
    const { link } = this
    if (link.isServerDown) return this.reset(this.isAccepted ? 'ECONNRESET' : 'ECONNREFUSED')
    this.isAccepted = true
    const step = request.steps.next()
    if (!step.done) {
      const wait = step.value ?? 0.05
      const dueMs = typeof wait === 'number' ? link.getArrivalMs(link.world.nowMs, 'a step of a request', wait) : wait.untilMs
      link.world.at(dueMs, () => this.execute(request))
    } else if (!this.isClosed && this.isOpenOnServer && this.transmits('a reply')) {
      link.process.at(link.getArrivalMs(link.world.nowMs, 'a reply'), () => {
        if (this.isClosed) return
        link.world.log?.(link.process, `  receives the reply to ${request.label}`)
        if (!this.isTransaction && request.label !== PROBE) link.repliesMs.push(link.process.nowMs)
        this.requests.shift()
        if (step.value instanceof Error) request.reject(step.value)
        else request.resolve(step.value)
        this.sendNext()
      })
    }
  }

  private transmits(label: string): boolean {
    this.silence ??= this.link.transmit(label, this)
    return this.silence === undefined
  }
}

export function createNetworkError(code = 'ECONNRESET'): Error {
  return Object.assign(new Error(`read ${code}`), { code })
}
