/** Requests to the server that are no operations on locks: subscriptions and plain commands. Each waits for a connection, and has a time limit. */

import { withTimeout } from '../../../util/async/timeout.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import { StoreFailure } from '../../store.js'
import type { NodeCommand, RedisClient } from '../clients/client.js'
import { isConnectionError } from '../clients/shared/library-errors.js'
import { toStoreFailure } from '../protocol/replies.js'

/** The exchange that the requests belong to. */
export interface CommandRunnerHost {
  /** How long a request may take at present. */
  getTimeoutMs(): number
  /** Connects. Later {@link CommandRunner.onConnect} or {@link CommandRunner.onDisconnect} is called. */
  connect(): void
  /** The number of requests under way has changed. */
  onInFlightChange(): void
  onFailure(failure: StoreFailure): void
}

export class CommandRunner {
  /** How many are under way. */
  inFlightCount = 0
  /** Why all requests fail from now on. Undefined: they don't. */
  private end: StoreFailure | undefined
  private waiters: { resolve(): void; reject(error: Error): void }[] = []

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly host: CommandRunnerHost,
  ) {}

  command(args: readonly string[], key?: string): Promise<unknown> {
    return this.run(() => this.client.command(args, key), String(args[0]))
  }

  /** For each node that has keys, a function that sends it commands. */
  async getNodeSenders(): Promise<NodeCommand[]> {
    if (this.client.primaries === undefined) return [(args) => this.command(args)]
    // The client knows its primaries only when it is connected.
    const primaries = await this.run(async () => this.client.primaries?.() ?? [], 'the list of primaries')
    return primaries.map((send) => (args) => this.run(() => send(args), String(args[0])))
  }

  /** Makes a request as soon as there is a connection, and once more if that is lost. */
  async run<T>(
    request: () => Promise<T>,
    what: string,
    untilMs = this.clock.now() + this.host.getTimeoutMs(),
    isRepeated = false,
  ): Promise<T> {
    let isSent = false
    const sent = this.whenUp().then(() => {
      isSent = true
      return withNativeTimers(request)
    })
    const late = () => new StoreFailure('unreachable', `${what}: no answer within ${this.host.getTimeoutMs()} ms`)
    this.inFlightCount += 1
    this.host.onInFlightChange()
    try {
      return await withTimeout(untilMs - this.clock.now(), this.clock, sent, late)
    } catch (error) {
      if (isSent && !isRepeated && isConnectionError(error)) return await this.run(request, what, untilMs, true)
      const failure = toStoreFailure(error)
      this.host.onFailure(failure)
      throw failure
    } finally {
      this.inFlightCount -= 1
      this.host.onInFlightChange()
    }
  }

  onConnect(): void {
    for (const waiter of this.waiters.splice(0)) waiter.resolve()
  }

  onDisconnect(error: Error): void {
    for (const waiter of this.waiters.splice(0)) waiter.reject(error)
  }

  close(failure: StoreFailure): void {
    this.end = failure
    this.onDisconnect(failure)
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
