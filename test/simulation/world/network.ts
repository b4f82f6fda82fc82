/** The connections between the processes and the database, and the faults of single messages. */

import type { Scenario } from '../scenario.js'
import type { SimulatedProcess } from './process.js'
import type { Period, World } from './world.js'

/** The longest delay of one message, or of one step of a request. */
const MAX_DELAY_MS = 8_000

/** The server's work on one request. Other requests can run at each `yield`, which may give a minimum delay in milliseconds. */
export type Steps<T> = Generator<number | undefined, T>

/** Returns a request that the server executes in one step. */
export function* atomically<T>(execute: () => T): Steps<T> {
  yield* []
  return execute()
}

/** The network path of one process. */
export class Link {
  readonly connections = new Set<Connection>()
  /** When the process received replies to requests of the store. */
  readonly repliesMs: number[] = []
  /** Messages are held back until this time. */
  partitionedUntilMs = 0
  onDelay: ((period: Period) => void) | undefined
  readonly world: World

  constructor(
    readonly process: SimulatedProcess,
    readonly scenario: Scenario,
    /** The usual time of a message in one direction. */
    readonly latencyMs: number,
    private readonly outages: readonly Period[],
  ) {
    this.world = process.world
  }

  get isServerDown(): boolean {
    return this.outages.some(({ untilMs }) => untilMs > this.world.nowMs)
  }

  /** Decides whether a fault affects the current message. */
  suffers(fault: keyof Scenario['messageFaults']): boolean {
    return this.world.nowMs < this.scenario.faultsEndMs && this.world.dice.chance(this.scenario.messageFaults[fault])
  }

  disturb(description: string, untilMs: number): Period {
    this.world.log?.('net', `FAULT ${this.process.name}: ${description}`)
    const period = { fromMs: this.world.nowMs, untilMs }
    this.process.disturbances.push(period)
    return period
  }

  getArrivalMs(sentMs: number, label: string, latencyMs = this.latencyMs): number {
    const { dice } = this.world
    const arrivalMs = Math.max(sentMs, this.partitionedUntilMs) + latencyMs * dice.between(0.5, 1.5)
    if (!this.suffers('delay')) return arrivalMs
    const delayMs = dice.chance(0.5) ? dice.logUniform(5, MAX_DELAY_MS) : dice.between(0, MAX_DELAY_MS / 2)
    const period = this.disturb(`${label} is delayed by ${delayMs.toFixed(0)} ms`, arrivalMs + delayMs)
    this.onDelay?.(period)
    return period.untilMs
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
  private silence: Period | undefined
  private readonly requests: Request[] = []

  constructor(
    readonly link: Link,
    private readonly onReset?: (error: Error) => void,
  ) {
    link.connections.add(this)
  }

  get isIdle(): boolean {
    return this.requests.length === 0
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
    if (link.suffers('lostNotification')) link.disturb('a notification is lost', link.world.nowMs + 1)
    else if (this.silence === undefined)
      link.process.at(link.getArrivalMs(link.world.nowMs, 'a notification'), () => this.isClosed || deliver())
  }

  close(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.link.connections.delete(this)
    if (this.silence === undefined) this.isOpenOnServer = false
    else this.silence.untilMs = this.link.process.nowMs
    for (const { reject } of this.requests.splice(0)) reject(createNetworkError())
  }

  reset(): void {
    const { process, world, latencyMs } = this.link
    this.isOpenOnServer = false
    process.at(world.nowMs + latencyMs, () => {
      if (this.isClosed) return
      this.close()
      this.onReset?.(createNetworkError())
    })
  }

  private sendNext(): void {
    const { link } = this
    const [request] = this.requests
    if (request === undefined || !this.transmits(request.label)) return
    link.world.at(link.getArrivalMs(link.process.nowMs, request.label), () => this.execute(request))
  }

  private execute(request: Request): void {
    const { link } = this
    if (link.isServerDown) return this.reset()
    const step = request.steps.next()
    if (!step.done) {
      link.world.at(link.getArrivalMs(link.world.nowMs, 'a step of a request', step.value ?? 0.05), () => this.execute(request))
    } else if (!this.isClosed && this.transmits('a reply')) {
      link.process.at(link.getArrivalMs(link.world.nowMs, 'a reply'), () => {
        if (this.isClosed) return
        link.world.log?.(link.process, `  receives the reply to ${request.label}`)
        if (!this.isTransaction) link.repliesMs.push(link.process.nowMs)
        this.requests.shift()
        if (step.value instanceof Error) request.reject(step.value)
        else request.resolve(step.value)
        this.sendNext()
      })
    }
  }

  private transmits(label: string): boolean {
    const { link } = this
    if (link.suffers('loss')) this.silence ??= link.disturb(`${label} is lost, and the connection goes silent`, Number.POSITIVE_INFINITY)
    else if (link.suffers('reset')) {
      link.disturb(`the connection is reset during ${label}`, link.process.nowMs + 2 * link.latencyMs + 1)
      this.reset()
    }
    return this.silence === undefined
  }
}

function createNetworkError(): Error {
  return Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' })
}
