/** The type of a node-redis 4, 5 or 6 client, helpers for its adapters, and a transport that opens additional connections with it. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { connect, Socket, type TcpNetConnectOpts } from 'node:net'
import { setImmediate } from '../../../../util/time/native-timers.js'
import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'

/** The members that client, sentinel and cluster objects have in common. */
export interface NodeRedisBase<Self> {
  readonly isOpen: boolean
  /** Since version 5, a client is a view of this underlying client, which emits the events. */
  readonly _self?: Self
  /** Since version 6: a string or a Buffer. `sendCommand` does not add the prefix. */
  readonly _keyPrefix?: unknown
  on(event: string | symbol, listener: (...args: never[]) => void): unknown
  listenerCount(event: string | symbol): number
  removeListener(event: string, listener: (...args: never[]) => void): unknown
}

/** The subset of a node-redis client that the adapters use. The package's own types differ between versions. */
export interface NodeRedisClient extends NodeRedisBase<NodeRedisClient> {
  readonly isReady: boolean
  /** Since version 4.7. It is never called, but shows that the library sends its name on each connection, as it has since a late 4.6. */
  readonly hExpire?: unknown
  readonly options?: NodeRedisOptions
  connect(): Promise<unknown>
  sendCommand(args: readonly string[], options?: object): Promise<unknown>
  /** Since version 5: returns a view of the client with other default options. */
  withCommandOptions?(options: object): Pick<NodeRedisClient, 'sendCommand'>
  subscribe(channels: string | string[], listener: (payload: string, channel: string) => void): Promise<unknown>
  unsubscribe(channels: string | string[], listener?: (payload: string, channel: string) => void): Promise<unknown>
  sSubscribe(channel: string, listener: (payload: string, channel: string) => void): Promise<unknown>
  sUnsubscribe(channel: string, listener: (payload: string, channel: string) => void): Promise<unknown>
  duplicate(overrides?: NodeRedisOptions): NodeRedisClient
  ref(): void
  unref(): void
  /** Since version 5. */
  destroy?(): void
  /** The equivalent of `destroy` in version 4. Rejects if the client is not connected. */
  disconnect(): Promise<unknown> | undefined
}

/** The options of `createClient` that halocksmith reads. All others are passed through. */
export interface NodeRedisOptions {
  readonly username?: string
  readonly password?: string
  readonly database?: number
  readonly RESP?: number
  readonly socket?: NodeRedisSocketOptions
  readonly [other: string]: unknown
}

export interface NodeRedisSocketOptions {
  readonly host?: string
  readonly port?: number
  readonly path?: string
  readonly connectTimeout?: number
  readonly reconnectStrategy?: false | number | ((retries: number, cause: Error) => false | number | Error)
  readonly [other: string]: unknown
}

/** Version 4 reads the delay from the first option, later versions from the second. */
export const TCP_KEEP_ALIVE_OPTIONS = Object.freeze({ keepAlive: TCP_KEEP_ALIVE_MS, keepAliveInitialDelay: TCP_KEEP_ALIVE_MS })

/** The diagnostics channel on which the library reports each command. */
const COMMAND_CHANNEL = 'tracing:node-redis:command:start'

/** Overrides the application's default command options: version 6's timeout (its timer costs more than a command), type mapping, signal. */
export const COMMAND_OPTIONS = Object.freeze({ timeout: 0, typeMapping: Object.freeze({}), abortSignal: undefined, asap: false })

/**
 * Returns the database of a client's connection according to the library. Version 5.12 and later expose it only on a diagnostics channel.
 * For earlier versions, returns the database in the options.
 *
 * @param command is sent to make the library report, and its reply is ignored. The default is one that the documented ACL allows
 */
export function getSelectedDatabase(
  client: Pick<NodeRedisClient, 'options' | 'sendCommand'>,
  command: readonly string[] = ['EVAL', 'return 1', '0'],
): number | undefined {
  let selected = client.options?.database
  const onPublish = (message: unknown): void => {
    selected = (message as { readonly database?: number }).database
  }
  subscribe(COMMAND_CHANNEL, onPublish)
  try {
    client.sendCommand(command, COMMAND_OPTIONS).catch(() => {})
  } finally {
    unsubscribe(COMMAND_CHANNEL, onPublish)
  }
  return selected
}

/** Creates a transport on a duplicate of `client`. */
export function createTransport(client: NodeRedisClient, events: TransportEvents, timeoutMs: number, extra?: NodeRedisOptions): Transport {
  return new NodeRedisTransport(client.duplicate({ ...extra, ...createTransportOptions(client.options?.socket, timeoutMs) }), events)
}

/** Returns the options for the client of a {@link NodeRedisTransport}. With TLS this starts connecting, so use the options immediately. */
export function createTransportOptions(socketOptions: NodeRedisSocketOptions | undefined, connectTimeout: number): NodeRedisOptions {
  const socket: NodeRedisSocketOptions = { ...socketOptions, ...TCP_KEEP_ALIVE_OPTIONS }
  const tcp = socket.tls ? openTcpSocket(socket) : undefined
  return {
    // A command must never be sent after the store has abandoned it.
    disableOfflineQueue: true,
    // The ping timer would keep the process alive.
    pingInterval: undefined,
    // By default, version 6 aborts a command that is still unwritten after 5 s. The timer costs more than the command.
    commandOptions: { timeout: 0 },
    // On a maintenance notification, the library would replace its socket. RedisConnection is responsible for reconnecting.
    maintNotifications: 'disabled',
    clientSideCache: undefined,
    emitInvalidate: undefined,
    // No idle timeout, because a process that only waits for a lock has an idle connection. RedisConnection reconnects.
    socket: { ...socket, ...(tcp && { socket: tcp }), connectTimeout, socketTimeout: undefined, reconnectStrategy: false },
  }
}

/** Opens the TCP socket underneath TLS. Node.js ignores the `keepAlive` option if it creates this socket itself. */
function openTcpSocket(options: NodeRedisSocketOptions): Socket {
  const socket = connect({ noDelay: true, ...options } as unknown as TcpNetConnectOpts)
  // The TLS socket reports errors.
  return socket.on('error', () => {})
}

/** Resolves when the socket has connected. Rejects if it fails or is destroyed first. */
function whenConnected(socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once('connect', resolve)
    socket.once('error', reject)
    socket.once('close', () => reject(new Error('the connection was aborted')))
  })
}

/**
 * Since version 5, every client is a view that shares the listener table of the underlying client. Removing the last listener gives the
 * view a separate table, which is never read. One permanent listener for this unused event prevents that.
 */
const PLACEHOLDER_EVENT = Symbol('halocksmith')

/** Returns the object that emits a client's events. */
export function getEmitter<Client extends NodeRedisBase<Client>>(client: Client): Client {
  const emitter = client._self ?? client
  if (emitter !== client && emitter.listenerCount(PLACEHOLDER_EVENT) === 0) emitter.on(PLACEHOLDER_EVENT, () => {})
  return emitter
}

/** A transport on a dedicated node-redis client that was created with {@link createTransportOptions}. */
export class NodeRedisTransport implements Transport {
  private keepsAlive = false
  private hasSocket = false
  private destroyed = false
  /** The socket of a connection without TLS. node-redis hides it, but Node.js reports it on a diagnostics channel. */
  private socket: Socket | undefined

  constructor(
    readonly client: NodeRedisClient,
    private readonly events: TransportEvents,
  ) {
    // Without this listener, a lost connection would crash the process.
    client.on('error', (error: unknown) => events.onConnectionLost(error))
    client.on('sharded-channel-moved', (channel: string) => events.onChannelMoved(channel))
    client.on('connect', () => {
      this.hasSocket = true
      // Deferred, because version 4 is about to write its handshake commands, whose rejections would be unhandled.
      if (this.destroyed) setImmediate(() => this.destroy())
      // Node.js loses the effect of unref() when it tries a host's next address.
      else this.keepProcessAlive(this.keepsAlive)
    })
  }

  async connect(): Promise<unknown> {
    const { tcp } = this
    // Wait for the TCP socket first. Node.js crashes if TLS starts while the socket is still trying a host's addresses.
    if (tcp?.connecting) await whenConnected(tcp)
    const onPublish = (message: unknown) => {
      this.socket = (message as { socket: Socket }).socket
    }
    subscribe('net.client.socket', onPublish)
    try {
      // No await: the socket is reported synchronously, so the subscription can end right away.
      return withNativeTimers(() => this.client.connect())
    } finally {
      unsubscribe('net.client.socket', onPublish)
    }
  }

  send(args: readonly string[]): Promise<unknown> {
    return withNativeTimers(() => this.client.sendCommand(args))
  }

  writeOnExit(args: readonly string[]): void {
    if (this.socket === undefined) this.client.sendCommand(args).catch(() => {})
    else this.socket.write(`*${args.length}\r\n${args.map((arg) => `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`).join('')}`)
  }

  subscribe(channels: string[]): Promise<unknown> {
    return withNativeTimers(() => this.client.subscribe(channels, this.onMessage))
  }

  unsubscribe(channels: string[]): Promise<unknown> {
    return withNativeTimers(() => this.client.unsubscribe(channels, this.onMessage))
  }

  subscribeSharded(channel: string): Promise<unknown> {
    return withNativeTimers(() => this.client.sSubscribe(channel, this.onMessage))
  }

  unsubscribeSharded(channel: string): Promise<unknown> {
    return withNativeTimers(() => this.client.sUnsubscribe(channel, this.onMessage))
  }

  keepProcessAlive(active: boolean): void {
    this.keepsAlive = active
    for (const handle of [this.client, this.tcp]) {
      if (active) handle?.ref()
      else handle?.unref()
    }
  }

  destroy(): void {
    this.destroyed = true
    if (!this.hasSocket) {
      // Destroying the client now would leak the socket that node-redis is opening. Only the TCP socket underneath TLS can be destroyed.
      this.tcp?.destroy()
      return
    }
    try {
      if (this.client.destroy) this.client.destroy()
      else this.client.disconnect()?.catch(() => {})
    } catch {
      // Already closed.
    }
  }

  /** The TCP socket underneath TLS. */
  private get tcp(): Socket | undefined {
    const { socket } = this.client.options?.socket ?? {}
    return socket instanceof Socket ? socket : undefined
  }

  private readonly onMessage = (payload: string, channel: string): void => this.events.onMessage(channel, payload)
}
