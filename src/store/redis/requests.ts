/** Requests to the server that are no operations on locks: subscriptions and plain commands. Each waits for a connection, and has a time limit. */

import { bounded } from '../../util/bounded.js'
import type { Clock } from '../../util/clock.js'
import { lendTimers } from '../../util/lend-timers.js'
import { StoreFailure } from '../store.js'
import type { NodeCommand, RedisClient } from './clients/client.js'
import { isLoss } from './clients/common/library-errors.js'
import { failureOf } from './replies.js'

/** The exchange that the requests belong to. */
export interface Host {
  /** How long a request may take at present. */
  limitMs(): number
  /** Connects. Later {@link Requests.up} or {@link Requests.down} is called. */
  connect(): void
  /** The number of requests under way has changed. */
  changed(): void
  failed(failure: StoreFailure): void
}

export class Requests {
  /** How many are under way. */
  count = 0
  /** Why all requests fail from now on. Undefined: they don't. */
  private end: StoreFailure | undefined
  private waiters: { resolve(): void; reject(error: Error): void }[] = []

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly host: Host,
  ) {}

  command(args: readonly string[], key?: string): Promise<unknown> {
    return this.make(() => this.client.command(args, key), String(args[0]))
  }

  /** For each node that has keys, a function that sends it commands. */
  async nodes(): Promise<NodeCommand[]> {
    if (this.client.primaries === undefined) return [(args) => this.command(args)]
    // The client knows its primaries only when it is connected.
    const primaries = await this.make(async () => this.client.primaries?.() ?? [], 'the list of primaries')
    return primaries.map((send) => (args) => this.make(() => send(args), String(args[0])))
  }

  /** Makes a request as soon as there is a connection, and once more if that is lost. */
  async make<T>(request: () => Promise<T>, what: string, untilMs = this.clock.now() + this.host.limitMs(), isRepeated = false): Promise<T> {
    let isSent = false
    const sent = this.whenUp().then(() => {
      isSent = true
      return lendTimers(request)
    })
    const late = () => new StoreFailure('unreachable', `${what}: no answer within ${this.host.limitMs()} ms`)
    this.count += 1
    this.host.changed()
    try {
      return await bounded(untilMs - this.clock.now(), this.clock, sent, late)
    } catch (error) {
      if (isSent && !isRepeated && isLoss(error)) return await this.make(request, what, untilMs, true)
      const failure = failureOf(error)
      this.host.failed(failure)
      throw failure
    } finally {
      this.count -= 1
      this.host.changed()
    }
  }

  up(): void {
    for (const waiter of this.waiters.splice(0)) waiter.resolve()
  }

  down(error: Error): void {
    for (const waiter of this.waiters.splice(0)) waiter.reject(error)
  }

  close(failure: StoreFailure): void {
    this.end = failure
    this.down(failure)
  }

  private whenUp(): Promise<void> {
    if (this.end !== undefined) return Promise.reject(this.end)
    if (this.client.isUp) return Promise.resolve()
    return new Promise((resolve, reject) => {
      this.waiters.push({ resolve, reject })
      this.host.connect()
    })
  }
}
