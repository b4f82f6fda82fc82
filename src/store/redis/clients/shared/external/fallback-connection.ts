/**
 * Replaces the caller's connection by one of our own when locks can't use it any more: nothing is answered there, which most libraries
 * never notice, or it leads to a server that is no primary any more. The caller's connection is left alone. It is used again when the
 * library has connected anew, or when ours fails.
 */

import type { Clock } from '../../../../../util/time/clock.js'
import { ClientError, type ConnectionListener } from '../../client.js'
import type { RedisConnection } from '../connection/redis-connection.js'
import { ResponseWatchdog } from '../connection/response-watchdog.js'
import type { Transport } from '../connection/transport.js'

export interface FallbackConnectionOptions {
  /** The caller's connection. */
  readonly external: {
    /** Whether a command would be sent at once, and not wait for a connection. */
    readonly isUp: boolean
    /** Rejects with the library's error. */
    send(args: readonly string[]): Promise<unknown>
  }
  /** Turns the error of a command there into ours. */
  translateError(error: unknown): ClientError
  /** Makes a connection of our own to the same server. */
  createConnection(): RedisConnection<Transport>
  /** Called when another connection is used from now on: first `down`, because requests under way are lost, then `up`. */
  readonly listener: ConnectionListener
  readonly clock: Clock
}

export class FallbackConnection {
  /** Our connection, while it is used. */
  private own: RedisConnection<Transport> | undefined
  private coming: RedisConnection<Transport> | undefined
  private readonly silence: ResponseWatchdog

  constructor(private readonly options: FallbackConnectionOptions) {
    const reason = "nothing is answered on the client's own connection any more"
    this.silence = new ResponseWatchdog(options.clock, (isOver) => void this.activate(reason, isOver))
  }

  /** Whether our connection is used. */
  get isActive(): boolean {
    return this.own !== undefined
  }

  get isUp(): boolean {
    return this.own === undefined ? this.options.external.isUp : this.own.transport !== undefined
  }

  /** Why our connection is not up, if it is used. */
  get lastError(): ClientError | undefined {
    return this.own !== undefined && this.own.transport === undefined ? this.own.downReason : undefined
  }

  send(args: readonly string[]): Promise<unknown> {
    if (this.own !== undefined) return this.own.send(args)
    this.silence.recordRequest(args)
    return this.options.external.send(args).then(this.answered, this.refused)
  }

  /** Uses a connection of our own as soon as it is open. @param isOver whether that is not necessary any more */
  async activate(reason: string, isOver: () => boolean = () => false): Promise<void> {
    if (this.coming !== undefined || this.own !== undefined) return
    const { createConnection: makeOwn, listener } = this.options
    const own = makeOwn()
    this.coming = own
    const isOpen = await own.whenOpen().then(
      () => true,
      () => false,
    )
    if (this.coming !== own || !isOpen || isOver()) {
      if (this.coming === own) this.coming = undefined
      return own.close()
    }
    this.coming = undefined
    this.own = own
    listener.down(new ClientError('CONNECTION', reason))
    listener.up()
    let isLost = false
    own.watch({
      up: () => {
        isLost = false
        listener.up()
      },
      down: (error) => {
        // The second attempt in a row has failed.
        if (isLost) return this.deactivate(error)
        isLost = true
        listener.down(error)
      },
    })
  }

  /** The server is no primary any more. */
  onDemoted(reason: string): void {
    if (this.own === undefined) void this.activate(reason)
    else this.own.scheduleReconnect(reason)
  }

  /** Uses the caller's connection again. */
  deactivate(reason: Error): void {
    const { own, coming, options } = this
    this.own = undefined
    this.coming = undefined
    coming?.close()
    if (own === undefined) return
    own.close()
    options.listener.down(reason)
    if (options.external.isUp) options.listener.up()
  }

  close(): void {
    const { own, coming } = this
    this.silence.close()
    // `replace` looks at these, if a connection is being opened.
    this.own = undefined
    this.coming = undefined
    coming?.close()
    own?.close()
  }

  private readonly answered = (reply: unknown): unknown => {
    this.silence.recordReply()
    return reply
  }

  private readonly refused = (error: unknown): never => {
    const plain = this.options.translateError(error)
    if (plain.code === 'REPLY') this.silence.recordReply()
    else this.silence.recordLoss()
    throw plain
  }
}
