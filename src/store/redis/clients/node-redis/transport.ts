/** The parts of a node-redis client that are used here, for versions 4, 5 and 6, and a wire that uses such a client. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { connect, Socket, type TcpNetConnectOpts } from 'node:net'
import { setImmediate } from '../../../../util/time/native-timers.js'
import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'

/** What a client, a sentinel and a cluster have in common. */
export interface NodeRedisBase<Self> {
  readonly isOpen: boolean
  /** Since version 5, a client is a view of the real one, which emits the events. */
  readonly _self?: Self
  /** Since version 6: a text or bytes. `sendCommand` does not add it. */
  readonly _keyPrefix?: unknown
  on(event: string | symbol, listener: (...args: never[]) => void): unknown
  listenerCount(event: string | symbol): number
  removeListener(event: string, listener: (...args: never[]) => void): unknown
}

/** The part of a node-redis client that is used here. The package's own types differ between versions. */
export interface NodeRedisClient extends NodeRedisBase<NodeRedisClient> {
  readonly isReady: boolean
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
  /** The same in version 4. It rejects if the client is not connected. */
  disconnect(): Promise<unknown> | undefined
}

/** The options of `createClient` that matter here. All others are passed on. */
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

/** Version 4 takes the time from the first option, later versions from the second. */
export const TCP_KEEP_ALIVE_OPTIONS = Object.freeze({ keepAlive: TCP_KEEP_ALIVE_MS, keepAliveInitialDelay: TCP_KEEP_ALIVE_MS })

/** The diagnostics channel on which the library reports each command. */
const COMMANDS = 'tracing:node-redis:command:start'

/**
 * Options for each command, which replace the caller's defaults: the time limit of version 6, whose timer costs more than the command,
 * other types of replies, and an AbortSignal.
 */
export const COMMAND_OPTIONS = Object.freeze({ timeout: 0, typeMapping: Object.freeze({}), abortSignal: undefined, asap: false })

/**
 * The database of a client's connection, as far as the library knows. Since version 5.12 it tells that only on its diagnostics channel. For
 * earlier versions, this is the database in the options.
 */
export function getSelectedDatabase(client: Pick<NodeRedisClient, 'options' | 'sendCommand'>): number | undefined {
  let selected = client.options?.database
  const take = (message: unknown): void => {
    selected = (message as { readonly database?: number }).database
  }
  subscribe(COMMANDS, take)
  try {
    client.sendCommand(['EVAL', 'return 1', '0'], COMMAND_OPTIONS).catch(() => {})
  } finally {
    unsubscribe(COMMANDS, take)
  }
  return selected
}

/** The options for a client of a {@link NodeRedisTransport}. With TLS this begins to connect, so use them at once. */
export function createTransportOptions(given: NodeRedisSocketOptions | undefined, connectTimeout: number): NodeRedisOptions {
  const socket: NodeRedisSocketOptions = { ...given, ...TCP_KEEP_ALIVE_OPTIONS }
  return {
    // No command may be carried out after it was given up.
    disableOfflineQueue: true,
    // The timer for it would keep the process alive.
    pingInterval: undefined,
    // By default, version 6 gives up a command after 5 s if it was not written. The timer for that costs more than the command.
    commandOptions: { timeout: 0 },
    // If a server announces maintenance, the library would change its socket by itself. `connection.ts` does that.
    maintNotifications: 'disabled',
    clientSideCache: undefined,
    emitInvalidate: undefined,
    // No time limit, because a process that only waits has an idle connection. And `connection.ts` connects again.
    socket: {
      ...socket,
      ...(socket.tls ? { socket: tcpSocket(socket) } : {}),
      connectTimeout,
      socketTimeout: undefined,
      reconnectStrategy: false,
    },
  }
}

/** The TCP socket below TLS. If Node makes it itself, it ignores the option `keepAlive`. */
function tcpSocket(options: NodeRedisSocketOptions): Socket {
  const socket = connect({ noDelay: true, ...options } as unknown as TcpNetConnectOpts)
  // Errors are reported by the socket for TLS.
  return socket.on('error', () => {})
}

/** Resolves when the socket is connected. Rejects if it fails or is destroyed before. */
function connected(socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once('connect', resolve)
    socket.once('error', reject)
    socket.once('close', () => reject(new Error('the connection was given up')))
  })
}

/**
 * Since version 5, all clients are views of the real one, and share its list of listeners. When the last listener is removed, a view gets a
 * list of its own, which nobody reads. So one listener stays for ever, for an event that does not exist.
 */
const STAYS = Symbol('halocksmith')

/** The object that emits the events of a client. */
export function getEmitter<Client extends NodeRedisBase<Client>>(client: Client): Client {
  const emitter = client._self ?? client
  if (emitter !== client && emitter.listenerCount(STAYS) === 0) emitter.on(STAYS, () => {})
  return emitter
}

/** A wire with a client of its own, which was made with {@link createTransportOptions}. */
export class NodeRedisTransport implements Transport {
  private active = false
  private hasSocket = false
  private doomed = false
  /** The socket, if there is no TLS. node-redis hides it, but Node reports it on a diagnostics channel. */
  private socket: Socket | undefined

  constructor(
    readonly client: NodeRedisClient,
    private readonly events: TransportEvents,
  ) {
    // Without this listener, a lost connection would end the process.
    client.on('error', (error: unknown) => events.onConnectionLost(error))
    client.on('sharded-channel-moved', (channel: string) => events.onChannelMoved(channel))
    client.on('connect', () => {
      this.hasSocket = true
      // Not at once: version 4 is about to write its first commands, whose rejections nobody would handle.
      if (this.doomed) setImmediate(() => this.destroy())
      // Node forgets unref() when it tries the next address of a host.
      else this.keepProcessAlive(this.active)
    })
  }

  async connect(): Promise<unknown> {
    const { tcp } = this
    // Wait for the TCP socket first. Node crashes if TLS begins while the socket still tries a host's addresses.
    if (tcp?.connecting) await connected(tcp)
    const take = (message: unknown) => {
      this.socket = (message as { socket: Socket }).socket
    }
    subscribe('net.client.socket', take)
    try {
      // No await: the socket is reported at once, and then the subscription can end.
      return withNativeTimers(() => this.client.connect())
    } finally {
      unsubscribe('net.client.socket', take)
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
    return withNativeTimers(() => this.client.subscribe(channels, this.hear))
  }

  unsubscribe(channels: string[]): Promise<unknown> {
    return withNativeTimers(() => this.client.unsubscribe(channels, this.hear))
  }

  subscribeSharded(channel: string): Promise<unknown> {
    return withNativeTimers(() => this.client.sSubscribe(channel, this.hear))
  }

  unsubscribeSharded(channel: string): Promise<unknown> {
    return withNativeTimers(() => this.client.sUnsubscribe(channel, this.hear))
  }

  keepProcessAlive(active: boolean): void {
    this.active = active
    for (const one of [this.client, this.tcp]) {
      if (active) one?.ref()
      else one?.unref()
    }
  }

  destroy(): void {
    this.doomed = true
    if (!this.hasSocket) {
      // Not yet: node-redis would forget the socket that it is opening, and leave it open. Only the TCP socket below TLS is ours.
      this.tcp?.destroy()
      return
    }
    try {
      if (this.client.destroy) this.client.destroy()
      else this.client.disconnect()?.catch(() => {})
    } catch {
      // It is closed already.
    }
  }

  /** The TCP socket below TLS. */
  private get tcp(): Socket | undefined {
    const { socket } = this.client.options?.socket ?? {}
    return socket instanceof Socket ? socket : undefined
  }

  private readonly hear = (payload: string, channel: string): void => this.events.onMessage(channel, payload)
}
