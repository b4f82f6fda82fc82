/** A client on connections that halocksmith opens itself. If the server speaks RESP3, commands and messages share one connection. */

import { type Clock, systemClock } from '../../../../util/time/clock.js'
import type { ChannelListener, ClientError, ConnectionListener, NodeCommand, RedisClient } from '../client.js'
import type { NodeRedisOptions } from '../node-redis/transport.js'
import { defaultRetryDelayMs, RedisConnection } from '../shared/connection/redis-connection.js'
import type { TransportEvents } from '../shared/connection/transport.js'
import { diagnoseConnectError } from './connect-diagnosis.js'
import { ProxyDetector } from './proxy-detector.js'
import { withServerName } from './tls-names.js'
import { type BuiltinTransport, RespTransport } from './transport.js'

/** What {@link createBuiltinClient} needs to know. */
export interface BuiltinClientOptions {
  /**
   * Options of node-redis' `createClient`. The default address is localhost:6379. These options differ from node-redis:
   *
   * - `socket.connectTimeout`, default 5000 ms, includes the server's answer to the login
   * - `socket.reconnectStrategy`: with `false`, or an Error from the function, the client connects again only at the next call of `connect`
   *   or `command`
   * - `commandOptions`, `pingInterval`, `socket.socketTimeout`, `disableOfflineQueue`, `maintNotifications` and client-side caching have no
   *   effect
   */
  readonly options: NodeRedisOptions
  /** Where it connects, for errors: `host:port` or a path, without credentials. */
  readonly label: string
  /** Called before each attempt to connect, if the address may change: returns the options to use. Must settle within some time. */
  resolveOptions?(): Promise<NodeRedisOptions>
  /** Checks a new connection before it is used. If this rejects, the attempt to connect has failed. */
  validateConnection?(send: NodeCommand): Promise<unknown>
  /** Called when the server shows that it is no primary. */
  onDemoted?(): void
  /** Further passwords that must not appear in errors. */
  readonly secrets?: readonly string[]
  /** Default: the system's. */
  readonly clock?: Clock
  /** For a node of a Cluster: called when it does not have a sharded channel any more. */
  readonly onChannelMoved?: (channel: string) => void
}

const CONNECT_TIMEOUT_MS = 5_000

/** A client with a connection of our own. */
export interface BuiltinRedisClient extends RedisClient {
  /** Resolves when commands can be sent. Rejects when the present attempt to connect fails, and at once if there is none. */
  whenOpen(): Promise<unknown>
  sendOnExit(args: readonly string[]): void
  /** Connects anew at once, because `locate` returns another address now. */
  redirect(reason: string): void
  /** Whether the server can't be reached: more than one attempt has failed. */
  readonly isUnreachable: boolean
  /** Checks the connection. To be called while messages are expected on it, but no commands are sent. */
  checkLiveness(): void
  /** On a node of a Cluster: subscribes to a sharded channel. */
  subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>>
}

/** Makes a client, which connects at its first use: at `connect`, `command` or `subscribe`. */
export function createBuiltinClient(options: BuiltinClientOptions): BuiltinRedisClient {
  return new BuiltinClient(options)
}

class BuiltinClient implements BuiltinRedisClient {
  readonly library = 'own connection'
  readonly wake = 'publish'
  readonly warnings = []
  private readonly connection: RedisConnection<BuiltinTransport>
  /** The connection for messages, if the server speaks only RESP2. */
  private inbox: RedisConnection<BuiltinTransport> | undefined
  private protocol: number
  /** The server has shown that it is no primary, and the next connection may lead to another one. */
  private isMoving = false
  private readonly hangUps = new ProxyDetector()
  /** The options of the last attempt to connect. */
  private target: NodeRedisOptions

  constructor(private readonly given: BuiltinClientOptions) {
    this.protocol = given.options.RESP ?? 3
    this.target = given.options
    const { resolveOptions: locate, validateConnection: inspect, onChannelMoved: misplaced } = given
    const isPlain = locate === undefined && inspect === undefined && misplaced === undefined
    this.connection = this.makeConnection((error) => this.withoutHello(error) || (isPlain && this.hangUps.recordConnectFailure(error)))
    this.connection.watch({
      up: () => {
        this.isMoving = false
      },
      down: () => {},
    })
  }

  get followsPrimary(): boolean {
    return this.isMoving
  }

  get isShardingProxy(): boolean {
    return this.hangUps.isDetected
  }

  get isUp(): boolean {
    return this.connection.transport !== undefined
  }

  get isUnreachable(): boolean {
    return this.connection.isUnreachable
  }

  get lastError(): ClientError | undefined {
    if (this.isUp) return undefined
    const { hasConnected: everUp, downReason: reason } = this.connection
    // No advice about the address if it was right before.
    return everUp ? reason : diagnoseConnectError(reason, this.given.label, Boolean(this.given.options.socket?.tls))
  }

  connect(): void {
    this.connection.start()
  }

  reconnect(): void {
    this.connection.reconnect()
    this.inbox?.reconnect()
  }

  whenOpen(): Promise<unknown> {
    return this.connection.whenOpen()
  }

  refreshTopology(replyCode = 'that it is no primary'): void {
    this.given.onDemoted?.()
    // The server only loads its data, and will be a primary again.
    if (replyCode === 'LOADING') return
    this.isMoving = true
    for (const connection of [this.connection, this.inbox]) connection?.scheduleReconnect(`it says ${replyCode}, connecting anew`)
  }

  /** See {@link RedisConnection.checkLiveness}. */
  checkLiveness(): void {
    const messages = this.inbox ?? this.connection
    messages.checkLiveness()
  }

  redirect(reason: string): void {
    this.connection.redirect(reason)
    this.inbox?.redirect(reason)
  }

  command(args: readonly string[]): Promise<unknown> {
    const refusal = this.hangUps.getUnsupportedCommandError(args[0])
    if (refusal !== undefined) return Promise.reject(refusal)
    this.inbox?.checkLiveness()
    return this.connection.send(args)
  }

  sendOnExit(args: readonly string[]): void {
    this.connection.transport?.writeOnExit(args)
  }

  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return (await this.messages()).subscribe(channel, listener)
  }

  async subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return (await this.messages()).subscribe(channel, listener, true)
  }

  watch(listener: ConnectionListener): () => void {
    return this.connection.watch(listener)
  }

  keepProcessAlive(active: boolean): void {
    this.connection.keepProcessAlive(active)
  }

  async close(): Promise<void> {
    this.connection.close()
    this.inbox?.close()
  }

  /** The connection for messages. */
  private async messages(): Promise<RedisConnection<BuiltinTransport>> {
    // Only then it is known whether the server speaks RESP3.
    await this.connection.whenOpen()
    const refusal = this.hangUps.getUnsupportedCommandError('SUBSCRIBE')
    if (refusal !== undefined) throw refusal
    if (this.protocol === 3) return this.connection
    this.inbox ??= this.makeConnection()
    return this.inbox
  }

  private makeConnection(mend?: (error: ClientError) => boolean): RedisConnection<BuiltinTransport> {
    const { options, clock = systemClock, onChannelMoved: misplaced } = this.given
    const { given } = this
    return new RedisConnection({
      createTransport: (events) => this.makeWire(events),
      createProbeTransport: (events) => this.wireTo(this.target, events),
      get label() {
        return given.label
      },
      connectTimeoutMs: options.socket?.connectTimeout ?? CONNECT_TIMEOUT_MS,
      clock,
      secrets: [...getSecrets(options), ...(this.given.secrets ?? [])],
      getRetryDelayMs: delayOf(options),
      recover: mend,
      onChannelMoved: misplaced,
    })
  }

  private async makeWire(events: TransportEvents): Promise<BuiltinTransport> {
    const { resolveOptions: locate, validateConnection: inspect } = this.given
    if (locate !== undefined) this.target = await locate()
    const wire = await this.wireTo(this.target, events)
    return inspect === undefined ? wire : inspected(wire, inspect)
  }

  private wireTo(to: NodeRedisOptions, events: TransportEvents): BuiltinTransport {
    if (!this.hangUps.isSuspected) return new RespTransport(withServerName(to), this.protocol, events)
    const wire = new RespTransport(withServerName({ ...to, name: undefined, disableClientInfo: true }), 2, events)
    const connect = wire.connect.bind(wire)
    wire.connect = () => connect().then(() => this.hangUps.probe(wire))
    return wire
  }

  /**
   * Falls back to RESP2 if the server does not know HELLO, such as servers older than 6 and some proxies. Returns whether that is worth an
   * attempt. Before the login, Valkey does not say that a command is unknown, but only that a login is needed.
   */
  private withoutHello({ replyCode, message }: ClientError): boolean {
    const isUnknown =
      replyCode === 'ERR'
        ? /\bhello\b/i.test(message)
        : replyCode === 'NOAUTH' && Boolean(this.target.password ?? this.target.credentialsProvider)
    if (this.protocol !== 3 || !(isUnknown || replyCode === 'NOPROTO')) return false
    this.protocol = 2
    return true
  }
}

/** Changes a wire so that it is open only after its server was checked. */
function inspected(wire: BuiltinTransport, inspect: (send: NodeCommand) => Promise<unknown>): BuiltinTransport {
  const connect = wire.connect.bind(wire)
  wire.connect = () => connect().then(() => inspect((args) => wire.send(args)))
  return wire
}

/** Converts `socket.reconnectStrategy` to the connection's `delayMs`. */
function delayOf(options: NodeRedisOptions): (failures: number, error: ClientError) => number | null {
  const strategy = options.socket?.reconnectStrategy
  if (strategy === false) return () => null
  if (typeof strategy === 'number') return () => strategy
  if (typeof strategy !== 'function') return defaultRetryDelayMs
  return (failures, error) => {
    try {
      const delay = strategy(failures, error)
      return typeof delay === 'number' ? delay : null
    } catch {
      return defaultRetryDelayMs(failures, error)
    }
  }
}

/** The passwords in the options. */
export function getSecrets({ password = '' }: NodeRedisOptions): string[] {
  return password === '' ? [] : [password]
}
