/**
 * Switches from the application's connection to a dedicated one when the former becomes unusable for locks: it stops responding, which most
 * libraries never notice, it returns the replies to other commands, or its server is no longer the primary. The application's connection is
 * left untouched, and is used again once the library has reconnected or the fallback connection fails.
 */

import type { Clock } from '../../../../../util/time/clock.js'
import { ClientError, type ConnectionListener } from '../../client.js'
import type { RedisConnection } from '../connection/redis-connection.js'
import { ResponseWatchdog } from '../connection/response-watchdog.js'
import type { Transport } from '../connection/transport.js'

export interface FallbackConnectionOptions {
  /** The application's connection. */
  readonly external: {
    /** Whether a command would be sent immediately instead of waiting for a connection. */
    readonly isUp: boolean
    /** Rejects with the library's error. */
    send(args: readonly string[]): Promise<unknown>
  }
  /** Converts an error of the external connection. */
  translateError(error: unknown): ClientError
  /** Creates a dedicated connection to the same address. */
  createConnection(): RedisConnection<Transport>
  /** Notified of each switch between connections: first `down`, because the requests in flight are lost, then `up`. */
  readonly listener: ConnectionListener
  readonly clock: Clock
}

export class FallbackConnection {
  /** The fallback connection, while it is in use. */
  private active: RedisConnection<Transport> | undefined
  private pending: RedisConnection<Transport> | undefined
  /** Resolves when `pending` is in use or has been discarded. It is not kept longer, because a promise retains its async context. */
  private activation: Promise<void> | undefined
  /** Whether the external connection works again, so that `pending` is not needed. */
  private hasRecovered: () => boolean = () => false
  private readonly watchdog: ResponseWatchdog

  constructor(private readonly options: FallbackConnectionOptions) {
    const reason = "the client's connection stopped responding, switching to a fallback connection"
    this.watchdog = new ResponseWatchdog(options.clock, (hasRecovered) => void this.activate(reason, hasRecovered))
  }

  get isActive(): boolean {
    return this.active !== undefined
  }

  get isUp(): boolean {
    return this.active === undefined ? this.options.external.isUp : this.active.transport !== undefined
  }

  /** Why the fallback connection is down, if it is in use. */
  get lastError(): ClientError | undefined {
    return this.active !== undefined && this.active.transport === undefined ? this.active.downReason : undefined
  }

  send(args: readonly string[]): Promise<unknown> {
    if (this.active !== undefined) return this.active.send(args)
    this.watchdog.recordRequest(args)
    return this.options.external.send(args).then(this.onReply, this.onCommandError)
  }

  /** Opens a fallback connection and switches to it, unless `hasRecovered` shows by then that the external connection works again. */
  async activate(reason: string, hasRecovered: () => boolean = () => false): Promise<void> {
    if (this.pending === undefined && this.active === undefined) {
      this.hasRecovered = hasRecovered
      this.activation = this.openAndSwitch(reason)
    }
    await this.activation
    if (this.pending === undefined) this.activation = undefined
  }

  /** Leaves the current connection, which has returned the reply to another command. */
  async abandon(): Promise<void> {
    if (this.active !== undefined) return this.active.reconnect()
    // The watchdog may be opening a connection already. It would take that reply for a recovery.
    this.hasRecovered = () => false
    return this.activate("the client's connection returns the replies to other commands, switching to a fallback connection")
  }

  private async openAndSwitch(reason: string): Promise<void> {
    const { createConnection, listener } = this.options
    const connection = createConnection()
    this.pending = connection
    const isOpen = await connection.whenOpen().then(
      () => true,
      () => false,
    )
    if (this.pending !== connection || !isOpen || this.hasRecovered()) {
      if (this.pending === connection) this.pending = undefined
      return connection.close()
    }
    this.pending = undefined
    this.active = connection
    listener.down(new ClientError('CONNECTION', reason))
    listener.up()
    let isLost = false
    connection.watch({
      up: () => {
        isLost = false
        listener.up()
      },
      down: (error) => {
        // The first attempt to reconnect has failed too.
        if (isLost) return this.deactivate(error)
        isLost = true
        listener.down(error)
      },
    })
  }

  /** Called when the server is no longer the primary. */
  onDemoted(reason: string): void {
    if (this.active === undefined) void this.activate(reason)
    else this.active.scheduleReconnect(reason)
  }

  /** Switches back to the external connection. */
  deactivate(reason: Error): void {
    const { active, pending, options } = this
    this.active = undefined
    this.pending = undefined
    pending?.close()
    if (active === undefined) return
    active.close()
    options.listener.down(reason)
    if (options.external.isUp) options.listener.up()
  }

  close(): void {
    const { active, pending } = this
    this.watchdog.close()
    // A pending `openAndSwitch` checks these fields once its connection has opened.
    this.active = undefined
    this.pending = undefined
    pending?.close()
    active?.close()
  }

  private readonly onReply = (reply: unknown): unknown => {
    this.watchdog.recordReply()
    return reply
  }

  private readonly onCommandError = (error: unknown): never => {
    const clientError = this.options.translateError(error)
    if (clientError.code === 'REPLY') this.watchdog.recordReply()
    else this.watchdog.recordLoss()
    throw clientError
  }
}
