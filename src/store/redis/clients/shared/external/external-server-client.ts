/** The base of adapters to a caller's client of one server. Commands go over the caller's connection, and messages arrive on one of our own. */

import { systemClock } from '../../../../../util/time/clock.js'
import { type ChannelListener, ClientError } from '../../client.js'
import { RedisConnection } from '../connection/redis-connection.js'
import type { Transport, TransportEvents } from '../connection/transport.js'
import { isAuthError, isLoginError, toClientError, toSubscriberLoginError } from '../library-errors.js'
import { ExternalClient } from './external-client.js'
import { FallbackConnection } from './fallback-connection.js'
import { PinnedDatabase } from './pinned-database.js'
import type { EventEmitterLike } from './shared-listeners.js'

/** How long an attempt to open another connection may take. On a slow network, a library needs several seconds for it. */
const ATTEMPT_MS = 5_000

export abstract class ExternalServerClient extends ExternalClient {
  private readonly standIn: FallbackConnection
  private inbox: RedisConnection<Transport> | undefined
  /** Whether a subscription on it was ever confirmed. */
  private hears = false
  /** The server has shown that it is no primary, and the next connection may lead to another one. */
  private isMoving = false
  private readonly home: PinnedDatabase
  private keepsDatabase = false

  constructor(emitter: EventEmitterLike, keyPrefix: unknown) {
    super(emitter, keyPrefix)
    const port = this
    this.home = new PinnedDatabase({
      send: (args) => this.standIn.send(args),
      sendExternal: (args) => this.send(args),
      getSelectedDatabase: () => this.selectedDatabase,
    })
    this.standIn = new FallbackConnection({
      external: {
        get isUp() {
          return port.isReady
        },
        send: (args) => this.send(args),
      },
      translateError: (error) => this.translateError(error),
      createConnection: () => this.makeConnection("the connection in place of the client's", (wire) => this.placed(wire)),
      listener: { up: () => this.emitUp(), down: (error) => this.emitDown(error as ClientError) },
      clock: systemClock,
    })
  }

  /** Whether the caller's connection accepts commands. */
  protected abstract get isReady(): boolean
  /** Sends a command over the caller's connection. Rejects with the library's error. */
  protected abstract send(args: readonly string[]): Promise<unknown>
  /** Makes a wire with the options of the caller's connection. */
  protected abstract createTransport(events: TransportEvents, attemptMs: number): Transport | Promise<Transport>
  /** The database in which such a wire begins. */
  protected abstract get configuredDatabase(): number
  /** The database of the caller's connection, as far as the library knows. Undefined: it does not say. */
  protected abstract get selectedDatabase(): number | undefined

  get isUp(): boolean {
    return !this.closed && this.standIn.isUp
  }

  protected override get downReason(): ClientError {
    return this.standIn.lastError ?? super.downReason
  }

  get followsPrimary(): boolean {
    return this.isMoving
  }

  get wantsHeartbeat(): boolean {
    return this.inbox?.wantsHeartbeat === true
  }

  command(args: readonly string[]): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.downReason)
    this.inbox?.checkLiveness()
    return this.keepsDatabase ? this.home.send(args) : this.standIn.send(args)
  }

  pinDatabase(script?: string): void {
    this.home.expectedScript = script
    this.keepsDatabase = true
    if (this.isReady) this.home.identifyConnection()
  }

  /**
   * If node-redis has commands that wait to be written, it would write this one after them, and the process ends before. So the command
   * goes over the connection for messages, if possible. That one accepts commands after all subscriptions have ended.
   */
  sendOnExit(args: readonly string[]): void {
    const wire = this.inbox?.transport
    if (wire?.writeOnExit === undefined) this.command(args).catch(() => {})
    else for (const last of [['UNSUBSCRIBE'], this.home.rewriteCommand(args)]) wire.writeOnExit(last)
  }

  reconnect(): void {
    this.inbox?.reconnect()
  }

  refreshTopology(replyCode = 'that it is no primary', _key?: string): void {
    // The server only loads its data, and will be a primary again.
    if (replyCode === 'LOADING') return
    this.isMoving = true
    this.standIn.onDemoted(`the server says ${replyCode}, connecting anew`)
  }

  /**
   * Uses a connection of its own, which is opened at the first use. The caller's could be cut off: a server ends a connection with a
   * subscription if 32 MB of replies wait to be read there, and the caller may read larger values.
   */
  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    // A claim will follow soon, and should not have to wait for this.
    if (this.keepsDatabase) this.home.startDetection()
    const inbox = (this.inbox ??= this.makeConnection('the connection for messages'))
    try {
      const end = await inbox.subscribe(channel, listener)
      this.hears = true
      return end
    } catch (error) {
      if (!isLoginError(error)) throw error
      // The connection would go on trying to log in, in vain.
      if (!this.hears && this.inbox === inbox) this.inbox = undefined
      if (this.inbox !== inbox) inbox.close()
      throw toSubscriberLoginError(error)
    }
  }

  override async close(): Promise<void> {
    this.standIn.close()
    this.inbox?.close()
    await super.close()
  }

  /** The caller's connection is open, perhaps again. */
  protected onConnected(): void {
    // ioredis reports this one turn of the event loop late, when the connection may be lost again.
    if (!this.isReady) return
    this.standIn.deactivate(new ClientError('CONNECTION', "the client's own connection is back"))
    if (this.keepsDatabase) this.home.identifyConnection()
    this.emitUp()
  }

  /** The caller's connection was lost, or could not be made. */
  protected onDisconnected(): void {
    this.home.onConnectionLost()
    if (this.hasEnded) this.standIn.deactivate(this.downReason)
    if (!this.standIn.isActive) this.emitDown()
  }

  protected override emitUp(): void {
    // Connect anew for messages too, so that they come from the same server.
    if (this.isMoving) this.inbox?.redirect('the primary is elsewhere')
    this.isMoving = false
    super.emitUp()
  }

  protected override emitDown(reason = this.downReason): void {
    this.home.abortDetection(reason)
    super.emitDown(reason)
  }

  private makeConnection(describe: string, finish = (wire: Transport) => wire): RedisConnection<Transport> {
    const makeWire = async (events: TransportEvents) => finish(await this.createTransport(events, ATTEMPT_MS))
    return new RedisConnection({ label: describe, connectTimeoutMs: ATTEMPT_MS, clock: systemClock, createTransport: makeWire })
  }

  /** Changes a wire that takes the place of the caller's connection: it is open only when it may run scripts, and is in the same database. */
  private placed(wire: Transport): Transport {
    const connect = wire.connect.bind(wire)
    wire.connect = async () => {
      await connect()
      // The wire has the login from the client's options. The client may have got another one since, and then the wire can't be used.
      await wire.send(['EVAL', 'return 1', '0']).catch((error) => {
        if (isAuthError(toClientError(error))) throw error
      })
      const database = await this.home.resolveDatabase((args) => wire.send(args))
      if (database !== undefined && database !== this.configuredDatabase) await wire.send(['SELECT', String(database)])
    }
    return wire
  }
}
