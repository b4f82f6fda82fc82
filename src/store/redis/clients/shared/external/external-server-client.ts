/** The base class of adapters for an external client of one server. Commands use the application's connection, Pub/Sub a dedicated one. */

import { systemClock } from '../../../../../util/time/clock.js'
import { type ChannelListener, ClientError } from '../../client.js'
import { markAtMostOnce } from '../at-most-once.js'
import { RedisConnection } from '../connection/redis-connection.js'
import type { Transport, TransportEvents } from '../connection/transport.js'
import { isAuthError, isLoginError, toClientError, toSubscriberLoginError } from '../library-errors.js'
import { ExternalClient } from './external-client.js'
import { FallbackConnection } from './fallback-connection.js'
import { KeylessCommands } from './keyless-commands.js'
import { PinnedDatabase, type SelectTracking } from './pinned-database.js'
import type { EventEmitterLike } from './shared-listeners.js'

/** The timeout for opening an additional connection. On a slow network, a library needs several seconds. */
const CONNECT_TIMEOUT_MS = 5_000

function createConnection(label: string, createTransport: (events: TransportEvents) => Promise<Transport>): RedisConnection<Transport> {
  return new RedisConnection({ label, connectTimeoutMs: CONNECT_TIMEOUT_MS, clock: systemClock, createTransport })
}

export abstract class ExternalServerClient extends ExternalClient {
  private readonly fallback: FallbackConnection
  private subscriber: RedisConnection<Transport> | undefined
  /** Whether a subscription was ever confirmed on `subscriber`. */
  private hasSubscribed = false
  /** The server has shown that it is not the primary, so the next connection may reach another server. */
  private isDemoted = false
  private readonly keyless: KeylessCommands
  private readonly database: PinnedDatabase
  private isDatabasePinned = false

  constructor(emitter: EventEmitterLike, keyPrefix: unknown) {
    super(emitter, keyPrefix)
    const adapter = this
    this.keyless = new KeylessCommands({
      hasKeylessHandshake: () => this.hasKeylessHandshake,
      createConnection: () => createConnection('trial connection', async (events) => this.createTrialTransport(events, CONNECT_TIMEOUT_MS)),
      clock: systemClock,
    })
    this.database = new PinnedDatabase({
      keyless: this.keyless,
      send: (args) => this.fallback.send(args),
      sendExternal: (args) => this.send(args),
      getSelectedDatabase: () => this.selectedDatabase,
      getSelectTracking: () => this.selectTracking,
    })
    this.fallback = new FallbackConnection({
      external: {
        get isUp() {
          return adapter.isReady
        },
        send: (args) => this.send(args),
      },
      translateError: (error) => this.translateError(error),
      createConnection: () => this.createConnection('fallback connection', (transport) => this.withFallbackSetup(transport)),
      listener: { up: () => this.emitUp(), down: (error) => this.emitDown(error as ClientError) },
      clock: systemClock,
    })
  }

  /** Whether the external connection accepts commands. */
  protected abstract get isReady(): boolean
  /** Sends a command over the external connection. Rejects with the library's error. */
  protected abstract send(args: readonly string[]): Promise<unknown>
  /** Creates a transport with the options of the external connection. */
  protected abstract createTransport(events: TransportEvents, connectTimeoutMs: number): Transport | Promise<Transport>
  /** Whether the library sends a command without a key on each new connection, such as HELLO, INFO, CLIENT or SELECT. */
  protected abstract get hasKeylessHandshake(): boolean
  /** The database that a new transport starts in. */
  protected abstract get configuredDatabase(): number
  /** The database of the external connection according to the library, if the library exposes it. */
  protected abstract get selectedDatabase(): number | undefined

  get isUp(): boolean {
    return !this.closed && this.fallback.isUp
  }

  protected override get downReason(): ClientError {
    return this.fallback.lastError ?? super.downReason
  }

  get followsPrimary(): boolean {
    return this.isDemoted
  }

  protected get selectTracking(): SelectTracking {
    return 'method'
  }

  /** Whether a command without a key is known not to close the connection. */
  protected get acceptsKeylessCommands(): boolean {
    return this.keyless.knownOutcome === 'answered'
  }

  get isShardingProxy(): boolean {
    return this.keyless.knownOutcome === 'closed'
  }

  get wantsHeartbeat(): boolean {
    return this.subscriber?.wantsHeartbeat === true
  }

  command(args: readonly string[], _key?: string, atMostOnce = false): Promise<unknown> {
    if (atMostOnce) markAtMostOnce(args)
    if (!this.isUp) return Promise.reject(this.downReason)
    this.subscriber?.checkLiveness()
    return this.isDatabasePinned ? this.database.send(args) : this.fallback.send(args)
  }

  pinDatabase(script?: string): void {
    this.database.expectedScript = script
    this.isDatabasePinned = true
    if (this.isReady) this.database.identifyConnection()
  }

  /**
   * Prefers the Pub/Sub connection, which accepts commands once it has unsubscribed from all channels. On the external connection,
   * node-redis would queue the command behind any unwritten ones, and the process would exit first.
   */
  sendOnExit(args: readonly string[]): void {
    const transport = this.subscriber?.transport
    // Such a proxy would close the connection on UNSUBSCRIBE.
    if (transport?.writeOnExit === undefined || this.isShardingProxy) this.command(args).catch(() => {})
    else for (const command of [['UNSUBSCRIBE'], this.database.rewriteCommand(args)]) transport.writeOnExit(command)
  }

  reconnect(): void {
    this.subscriber?.reconnect()
  }

  async abandonConnection(): Promise<void> {
    if (!this.closed) await this.fallback.abandon()
  }

  refreshTopology(replyCode = 'that it is not the primary', _key?: string): void {
    // The server is only loading its dataset and will serve as the primary again.
    if (replyCode === 'LOADING') return
    this.isDemoted = true
    this.fallback.onDemoted(`the server replied ${replyCode}, reconnecting`)
  }

  /**
   * Uses a dedicated connection, opened on first use. Subscribing would endanger the external connection: Redis closes a subscribed
   * connection whose output buffer reaches 32 MB, and the application may read larger values.
   */
  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.downReason
    // A claim will follow soon and should not have to wait for the detection. A channel has the same prefix as the keys.
    if (this.isDatabasePinned) this.database.startDetection(channel)
    const subscriber = (this.subscriber ??= this.createConnection('Pub/Sub connection'))
    try {
      const unsubscribe = await subscriber.subscribe(channel, listener)
      this.hasSubscribed = true
      return unsubscribe
    } catch (error) {
      if (!isLoginError(error)) throw error
      // Otherwise the connection would keep retrying with the same credentials.
      if (!this.hasSubscribed && this.subscriber === subscriber) this.subscriber = undefined
      if (this.subscriber !== subscriber) subscriber.close()
      throw toSubscriberLoginError(error)
    }
  }

  override async close(): Promise<void> {
    this.keyless.close()
    this.fallback.close()
    this.subscriber?.close()
    await super.close()
  }

  /** Creates a transport to the address of the external connection, on which a command without a key is tried. */
  protected createTrialTransport(events: TransportEvents, connectTimeoutMs: number): Transport | Promise<Transport> {
    return this.createTransport(events, connectTimeoutMs)
  }

  /** Call when the external connection has opened or reopened. */
  protected onConnected(): void {
    // ioredis emits its event one tick late, when the connection may already be lost again.
    if (!this.isReady) return
    this.fallback.deactivate(new ClientError('CONNECTION', 'the client has reconnected, closing the fallback connection'))
    if (this.isDatabasePinned) this.database.identifyConnection()
    this.emitUp()
  }

  /** Call when the external connection was lost or failed to open. */
  protected onDisconnected(): void {
    this.keyless.onConnectionLost()
    this.database.onConnectionLost()
    if (this.hasEnded) this.fallback.deactivate(this.downReason)
    if (!this.fallback.isActive) this.emitDown()
  }

  protected override emitUp(): void {
    // Reconnect the Pub/Sub connection too, so that messages come from the same server.
    if (this.isDemoted) this.subscriber?.redirect('the primary has changed')
    this.isDemoted = false
    super.emitUp()
  }

  protected override emitDown(reason = this.downReason): void {
    this.database.abortDetection(reason)
    super.emitDown(reason)
  }

  private createConnection(label: string, decorate = (transport: Transport) => transport): RedisConnection<Transport> {
    return createConnection(label, async (events) => decorate(await this.createTransport(events, CONNECT_TIMEOUT_MS)))
  }

  /** Extends `connect()` of a fallback transport: it must be allowed to run scripts, and selects the external connection's database. */
  private withFallbackSetup(transport: Transport): Transport {
    const connect = transport.connect.bind(transport)
    transport.connect = async () => {
      const [outcome] = await Promise.all([this.keyless.getOutcome(), connect()])
      if (outcome === 'closed') return
      // The transport uses the credentials in the client's options, which are of no use if the client has authenticated differently since.
      await transport.send(['EVAL', 'return 1', '0']).catch((error) => {
        if (isAuthError(toClientError(error))) throw error
      })
      const database = await this.database.resolveDatabase((args) => transport.send(args))
      if (database !== undefined && database !== this.configuredDatabase) await transport.send(['SELECT', String(database)])
    }
    return transport
  }
}
