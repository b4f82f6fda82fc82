/** The parts of an ioredis or iovalkey client that are used here, and a wire that uses such a client. */

import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'
import type { Transport, TransportEvents } from '../shared/connection/transport.js'

/** The part of an ioredis client that is used here. */
export interface IoredisClient {
  readonly status: string
  readonly options: {
    readonly keyPrefix?: string
    readonly sentinels?: unknown
    readonly failoverDetector?: boolean
    readonly reconnectOnError?: unknown
    readonly db?: number
  }
  /** Not documented: settings of the connection, which the library makes again after a lost connection. */
  readonly condition?: { readonly select?: number } | null
  readonly stream?: {
    readonly writableEnded?: boolean
    unref?(): unknown
    once?(event: 'data', listener: (chunk: unknown) => void): unknown
  }
  connect(): Promise<unknown>
  disconnect(): void
  call(command: string, ...args: string[]): Promise<unknown>
  subscribe(...channels: string[]): Promise<unknown>
  unsubscribe(...channels: string[]): Promise<unknown>
  ssubscribe(channel: string): Promise<unknown>
  sunsubscribe(channel: string): Promise<unknown>
  duplicate(overrides?: object): IoredisClient
  on(event: string, listener: (...args: never[]) => void): unknown
  removeListener(event: string, listener: (...args: never[]) => void): unknown
}

const TURNED_AWAY = /^-(ERR max number of clients[^\r\n]*)/

/** A wire with a duplicate of the caller's client: to the same server, through the same sentinels, or to one node of a Cluster. */
export class IoredisTransport implements Transport {
  private readonly client: IoredisClient
  private lastError: unknown
  /** The server's refusal of the connection. The library takes it for the answer to a command of its own, and does not report it. */
  private turnedAway: string | undefined

  constructor(owner: IoredisClient, events: TransportEvents, attemptMs: number) {
    this.client = owner.duplicate({
      lazyConnect: true,
      keepAlive: TCP_KEEP_ALIVE_MS,
      connectTimeout: attemptMs,
      commandTimeout: undefined,
      // `connection.ts` does all this. Each client is used for one attempt only.
      retryStrategy: null,
      sentinelRetryStrategy: null,
      reconnectOnError: null,
      autoResubscribe: false,
      enableOfflineQueue: false,
      maxRetriesPerRequest: 0,
    })
    this.client.on('message', events.onMessage)
    this.client.on('smessage', events.onMessage)
    // Version 6 emits this when a slot with a subscription has moved.
    this.client.on('moved', () => this.destroy())
    this.client.on('error', (error: unknown) => {
      this.lastError = error
      // Version 5 takes the server's message about such a slot for an unexpected answer, and can't be used any more.
      if (String(error).includes('Command queue state error')) this.destroy()
    })
    this.client.on('connect', () => {
      const { stream } = this.client
      stream?.unref?.()
      stream?.once?.('data', (chunk) => {
        this.turnedAway = TURNED_AWAY.exec(`${chunk}`)?.[1]
      })
    })
    this.client.on('close', () => events.onConnectionLost(this.lastError ?? 'the connection was closed'))
  }

  async connect(): Promise<void> {
    try {
      await withNativeTimers(() => this.client.connect())
    } catch (error) {
      // The library's own error is always "Connection is closed."
      throw this.turnedAway ?? this.lastError ?? error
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
    return this.client.ssubscribe(channel)
  }

  unsubscribeSharded(channel: string): Promise<unknown> {
    return this.client.sunsubscribe(channel)
  }

  /** Does nothing: the caller's own connection decides how long the process lives. */
  keepProcessAlive(): void {}

  destroy(): void {
    this.client.disconnect()
  }
}
