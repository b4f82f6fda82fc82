/** A client on connections that halocksmith opens itself. If the server speaks RESP3, commands and messages share one connection. */

import { type Clock, systemClock } from '../../../../util/clock.js'
import type { ChannelListener, ClientError, ConnectionListener, NodeCommand, RedisClient } from '../client.js'
import { backoff, Connection } from '../common/connection.js'
import type { WireEvents } from '../common/wire.js'
import type { NodeRedisOptions } from '../node-redis/wire.js'
import { withServerName } from './announced.js'
import { diagnose } from './diagnosis.js'
import { HangUps } from './hang-ups.js'
import { type OwnWire, RespWire } from './wire.js'

/** What {@link createOwnedClient} needs to know. */
export interface OwnedClientOptions {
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
  readonly describe: string
  /** Called before each attempt to connect, if the address may change: returns the options to use. Must settle within some time. */
  locate?(): Promise<NodeRedisOptions>
  /** Checks a new connection before it is used. If this rejects, the attempt to connect has failed. */
  inspect?(send: NodeCommand): Promise<unknown>
  /** Called when the server shows that it is no primary. */
  lookAgain?(): void
  /** Further passwords that must not appear in errors. */
  readonly secrets?: readonly string[]
  /** Default: the system's. */
  readonly clock?: Clock
  /** For a node of a Cluster: called when it does not have a sharded channel any more. */
  readonly misplaced?: (channel: string) => void
}

const CONNECT_TIMEOUT_MS = 5_000

/** A client with a connection of our own. */
export interface OwnedRedisClient extends RedisClient {
  /** Resolves when commands can be sent. Rejects when the present attempt to connect fails, and at once if there is none. */
  opened(): Promise<unknown>
  commandLast(args: readonly string[]): void
  /** Connects anew at once, because `locate` returns another address now. */
  redirect(reason: string): void
  /** Whether the server can't be reached: more than one attempt has failed. */
  readonly isAway: boolean
  /** Checks the connection. To be called while messages are expected on it, but no commands are sent. */
  attend(): void
  /** On a node of a Cluster: subscribes to a sharded channel. */
  subscribeSharded(channel: string, listener: ChannelListener): Promise<() => Promise<void>>
}

/** Makes a client, which connects at its first use: at `connect`, `command` or `subscribe`. */
export function createOwnedClient(options: OwnedClientOptions): OwnedRedisClient {
  return new OwnedClient(options)
}

class OwnedClient implements OwnedRedisClient {
  readonly library = 'own connection'
  readonly wake = 'publish'
  readonly warnings = []
  private readonly connection: Connection<OwnWire>
  /** The connection for messages, if the server speaks only RESP2. */
  private inbox: Connection<OwnWire> | undefined
  private protocol: number
  /** The server has shown that it is no primary, and the next connection may lead to another one. */
  private isMoving = false
  private readonly hangUps = new HangUps()
  /** The options of the last attempt to connect. */
  private target: NodeRedisOptions

  constructor(private readonly given: OwnedClientOptions) {
    this.protocol = given.options.RESP ?? 3
    this.target = given.options
    const { locate, inspect, misplaced } = given
    const isPlain = locate === undefined && inspect === undefined && misplaced === undefined
    this.connection = this.makeConnection((error) => this.withoutHello(error) || (isPlain && this.hangUps.heed(error)))
    this.connection.watch({
      up: () => {
        this.isMoving = false
      },
      down: () => {},
    })
  }

  get follows(): boolean {
    return this.isMoving
  }

  get hidesServers(): boolean {
    return this.hangUps.isFound
  }

  get isUp(): boolean {
    return this.connection.wire !== undefined
  }

  get isAway(): boolean {
    return this.connection.isAway
  }

  get problem(): ClientError | undefined {
    if (this.isUp) return undefined
    const { everUp, reason } = this.connection
    // No advice about the address if it was right before.
    return everUp ? reason : diagnose(reason, this.given.describe, Boolean(this.given.options.socket?.tls))
  }

  connect(): void {
    this.connection.start()
  }

  reconnect(): void {
    this.connection.reconnect()
    this.inbox?.reconnect()
  }

  opened(): Promise<unknown> {
    return this.connection.opened()
  }

  lookAgain(replyCode = 'that it is no primary'): void {
    this.given.lookAgain?.()
    // The server only loads its data, and will be a primary again.
    if (replyCode === 'LOADING') return
    this.isMoving = true
    for (const connection of [this.connection, this.inbox]) connection?.leave(`it says ${replyCode}, connecting anew`)
  }

  /** See {@link Connection.attend}. */
  attend(): void {
    const messages = this.inbox ?? this.connection
    messages.attend()
  }

  redirect(reason: string): void {
    this.connection.redirect(reason)
    this.inbox?.redirect(reason)
  }

  command(args: readonly string[]): Promise<unknown> {
    const refusal = this.hangUps.refusalOf(args[0])
    if (refusal !== undefined) return Promise.reject(refusal)
    this.inbox?.attend()
    return this.connection.send(args)
  }

  commandLast(args: readonly string[]): void {
    this.connection.wire?.writeLast(args)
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
    this.connection.hold(active)
  }

  async close(): Promise<void> {
    this.connection.close()
    this.inbox?.close()
  }

  /** The connection for messages. */
  private async messages(): Promise<Connection<OwnWire>> {
    // Only then it is known whether the server speaks RESP3.
    await this.connection.opened()
    const refusal = this.hangUps.refusalOf('SUBSCRIBE')
    if (refusal !== undefined) throw refusal
    if (this.protocol === 3) return this.connection
    this.inbox ??= this.makeConnection()
    return this.inbox
  }

  private makeConnection(mend?: (error: ClientError) => boolean): Connection<OwnWire> {
    const { options, clock = systemClock, misplaced } = this.given
    const { given } = this
    return new Connection({
      makeWire: (events) => this.makeWire(events),
      makeRival: (events) => this.wireTo(this.target, events),
      get describe() {
        return given.describe
      },
      attemptMs: options.socket?.connectTimeout ?? CONNECT_TIMEOUT_MS,
      clock,
      secrets: [...secretsOf(options), ...(this.given.secrets ?? [])],
      delayMs: delayOf(options),
      mend,
      misplaced,
    })
  }

  private async makeWire(events: WireEvents): Promise<OwnWire> {
    const { locate, inspect } = this.given
    if (locate !== undefined) this.target = await locate()
    const wire = await this.wireTo(this.target, events)
    return inspect === undefined ? wire : inspected(wire, inspect)
  }

  private wireTo(to: NodeRedisOptions, events: WireEvents): OwnWire {
    if (!this.hangUps.isSuspected) return new RespWire(withServerName(to), this.protocol, events)
    const wire = new RespWire(withServerName({ ...to, name: undefined, disableClientInfo: true }), 2, events)
    const connect = wire.connect.bind(wire)
    wire.connect = () => connect().then(() => this.hangUps.look(wire))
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
function inspected(wire: OwnWire, inspect: (send: NodeCommand) => Promise<unknown>): OwnWire {
  const connect = wire.connect.bind(wire)
  wire.connect = () => connect().then(() => inspect((args) => wire.send(args)))
  return wire
}

/** Converts `socket.reconnectStrategy` to the connection's `delayMs`. */
function delayOf(options: NodeRedisOptions): (failures: number, error: ClientError) => number | null {
  const strategy = options.socket?.reconnectStrategy
  if (strategy === false) return () => null
  if (typeof strategy === 'number') return () => strategy
  if (typeof strategy !== 'function') return backoff
  return (failures, error) => {
    try {
      const delay = strategy(failures, error)
      return typeof delay === 'number' ? delay : null
    } catch {
      return backoff(failures, error)
    }
  }
}

/** The passwords in the options. */
export function secretsOf({ password = '' }: NodeRedisOptions): string[] {
  return password === '' ? [] : [password]
}
