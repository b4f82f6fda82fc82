/** The type of an ioredis or iovalkey client, and a transport that opens additional connections with that library. */

import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'
import type { EventEmitterLike } from '../shared/external/shared-listeners.js'

/** The subset of an ioredis client that the adapters use. */
export interface IoredisClient extends EventEmitterLike {
  readonly status: string
  readonly options: {
    readonly keyPrefix?: string
    readonly sentinels?: unknown
    readonly failoverDetector?: boolean
    readonly reconnectOnError?: unknown
    readonly db?: number
    readonly enableReadyCheck?: boolean
    /** Absent in the versions that send no client information. */
    readonly disableClientInfo?: boolean
    /** Since version 6. */
    readonly protocol?: number
    readonly tls?: unknown
  }
  /** Undocumented: the connection state that the library restores after a reconnect. */
  readonly condition?: { readonly select?: number } | null
  readonly stream?: {
    readonly writableEnded?: boolean
    unref?(): unknown
    once?(event: 'data', listener: (chunk: unknown) => void): unknown
  }
  connect(): Promise<unknown>
  disconnect(): void
  call(command: string, ...args: (string | Buffer)[]): Promise<unknown>
  subscribe(...channels: string[]): Promise<unknown>
  unsubscribe(...channels: string[]): Promise<unknown>
  ssubscribe(channel: string): Promise<unknown>
  sunsubscribe(channel: string): Promise<unknown>
  duplicate(overrides?: object): IoredisClient
}

const MAX_CLIENTS_REPLY = /^-(ERR max number of clients[^\r\n]*)/

/** A transport on a duplicate of the external client: to the same server, through the same sentinels, or to one cluster node. */
export class IoredisTransport implements Transport {
  private readonly client: IoredisClient
  private lastError: unknown
  /** The server's "max number of clients" error. The library mistakes it for the reply to a handshake command and does not report it. */
  private maxClientsError: string | undefined
  /** The reject functions of the SSUBSCRIBE requests in flight. Version 5 never settles one that the server redirects. */
  private readonly pendingSubscriptions = new Set<(error: unknown) => void>()

  constructor(external: IoredisClient, events: TransportEvents, connectTimeoutMs: number) {
    this.client = external.duplicate({
      lazyConnect: true,
      keepAlive: TCP_KEEP_ALIVE_MS,
      connectTimeout: connectTimeoutMs,
      commandTimeout: undefined,
      // RedisConnection handles all of this. Each duplicate serves one connection attempt.
      retryStrategy: null,
      sentinelRetryStrategy: null,
      reconnectOnError: null,
      autoResubscribe: false,
      enableOfflineQueue: false,
      maxRetriesPerRequest: 0,
    })
    this.client.on('message', events.onMessage)
    this.client.on('smessage', events.onMessage)
    // Emitted when the server redirects an SSUBSCRIBE, and in version 6 also when the slot of a subscription has moved.
    this.client.on('moved', () => this.destroy())
    this.client.on('error', (error: unknown) => {
      this.lastError = error
      // Version 5 mistakes the server's notification of a moved slot for an unexpected reply, and is unusable afterward.
      if (String(error).includes('Command queue state error')) this.destroy()
    })
    this.client.on('connect', () => {
      const { stream } = this.client
      stream?.unref?.()
      stream?.once?.('data', (chunk) => {
        this.maxClientsError = MAX_CLIENTS_REPLY.exec(`${chunk}`)?.[1]
      })
    })
    this.client.on('close', () => {
      const error = this.lastError ?? 'the connection was closed'
      events.onConnectionLost(error)
      for (const reject of this.pendingSubscriptions) reject(error)
    })
  }

  async connect(): Promise<void> {
    try {
      await withNativeTimers(() => this.client.connect())
    } catch (error) {
      // The library's own error is always "Connection is closed."
      throw this.maxClientsError ?? this.lastError ?? error
    }
  }

  send(args: readonly string[]): Promise<unknown> {
    return this.client.call(...(args as [string, ...string[]]))
  }

  subscribe(channels: string[]): Promise<unknown> {
    return this.client.subscribe(...channels)
  }

  unsubscribe(channels: string[]): Promise<unknown> {
    return this.client.unsubscribe(...channels)
  }

  subscribeSharded(channel: string): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.pendingSubscriptions.add(reject)
      const reply = this.client.ssubscribe(channel)
      void reply.then(resolve, reject).finally(() => this.pendingSubscriptions.delete(reject))
    })
  }

  unsubscribeSharded(channel: string): Promise<unknown> {
    return this.client.sunsubscribe(channel)
  }

  /** Does nothing: the application's connection determines how long the process lives. */
  keepProcessAlive(): void {}

  destroy(): void {
    this.client.disconnect()
  }
}
