/** Runs requests other than script operations: subscriptions and plain commands. Each waits for a connection and has a timeout. */

import { withTimeout } from '../../../util/async/timeout.js'
import type { Clock } from '../../../util/time/clock.js'
import { withNativeTimers } from '../../../util/time/with-native-timers.js'
import { StoreFailure } from '../../store.js'
import type { NodeCommand, RedisClient } from '../clients/client.js'
import { ForeignReplyError, withOrderCheck } from '../clients/shared/call-id.js'
import { isConnectionError } from '../clients/shared/library-errors.js'
import { toStoreFailure } from '../protocol/replies.js'

/** The pipeline that owns the runner. */
export interface CommandRunnerHost {
  getTimeoutMs(): number
  /** Starts connecting. {@link CommandRunner.onConnect} or {@link CommandRunner.onDisconnect} is called later. */
  connect(): void
  onInFlightChange(): void
  onFailure(failure: StoreFailure): void
  /** Reports a foreign reply, and leaves its connection if possible. Resolves to the failure that describes it. */
  onForeignReply(): Promise<StoreFailure>
}

export class CommandRunner {
  inFlightCount = 0
  /** Set by `close`. All later requests fail with it. */
  private closeFailure: StoreFailure | undefined
  private waiters: { resolve(): void; reject(error: Error): void }[] = []

  constructor(
    private readonly client: RedisClient,
    private readonly clock: Clock,
    private readonly host: CommandRunnerHost,
  ) {}

  command(args: readonly string[], key?: string): Promise<unknown> {
    return this.run(() => this.client.command(args, key), String(args[0]))
  }

  /**
   * Returns a function that sends commands for each primary.
   *
   * @param checksOrder whether the reply to another command would do harm
   */
  async getNodeSenders(checksOrder = false): Promise<NodeCommand[]> {
    const needsCheck = checksOrder && this.client.hasDedicatedConnection !== true
    const toSender = (node: NodeCommand): NodeCommand => {
      const send = needsCheck ? withOrderCheck(node) : node
      return (args) => this.run(() => send(args), String(args[0]))
    }
    if (this.client.primaries === undefined) return [toSender((args) => this.client.command(args))]
    // The client knows its primaries only once it is connected.
    const primaries = await this.run(async () => this.client.primaries?.() ?? [], 'the list of primaries')
    return primaries.map(toSender)
  }

  /** Runs a request as soon as there is a connection, and retries it once if that connection is lost. */
  async run<T>(
    request: () => Promise<T>,
    description: string,
    deadlineMs = this.clock.now() + this.host.getTimeoutMs(),
    isRepeated = false,
  ): Promise<T> {
    let isSent = false
    const reply = this.whenConnected().then(() => {
      isSent = true
      return withNativeTimers(request)
    })
    const timeoutError = () => new StoreFailure('unreachable', `${description}: no response within ${this.host.getTimeoutMs()} ms`)
    this.inFlightCount += 1
    this.host.onInFlightChange()
    try {
      return await withTimeout(deadlineMs - this.clock.now(), this.clock, reply, timeoutError)
    } catch (error) {
      const failure = error instanceof ForeignReplyError ? await this.host.onForeignReply() : toStoreFailure(error)
      if (isSent && !isRepeated && isConnectionError(error)) return await this.run(request, description, deadlineMs, true)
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
    this.closeFailure = failure
    this.onDisconnect(failure)
  }

  private whenConnected(): Promise<void> {
    if (this.closeFailure !== undefined) return Promise.reject(this.closeFailure)
    if (this.client.isUp) return Promise.resolve()
    return new Promise((resolve, reject) => {
      this.waiters.push({ resolve, reject })
      this.host.connect()
    })
  }
}
