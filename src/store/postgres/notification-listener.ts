/** Receives the notifications for this process's sessions with LISTEN, on one channel per session, and reconnects when needed. */

import { backoff } from '../../util/async/backoff.js'
import { sleep } from '../../util/async/timeout.js'
import { withProcessAlive } from '../../util/process/keep-alive.js'
import { systemClock } from '../../util/time/clock.js'
import type { BackendListener } from '../documents/backend.js'
import type { StoreFailure } from '../store.js'
import type { ConnectFunction, DriverConnection } from './driver-connection.js'
import { ReconnectingConnection } from './reconnecting-connection.js'

/** The timeout of the LISTEN self-test: 100 ms or three round trips, whichever is longer. */
const SELF_TEST_TIMEOUT_MS = 100
const SELF_TEST_ROUND_TRIPS = 3
const reconnectDelayMs = backoff({ baseMs: 50, maxMs: 1_000, jitter: [0.75, 1.25] })
const NO_NOTIFICATIONS_WARNING =
  'PostgreSQL notifications are not delivered, probably because of a connection pooler. Waiting lock requests poll every 200 ms instead. Set postgres.listenUrl to a direct connection URL'

export class NotificationListener {
  /** The connection that receives notifications. It is the main connection if that goes directly to the server and not to a pooler. */
  private connection: ReconnectingConnection | undefined
  private readonly listeners = new Map<string, BackendListener>()
  private reconnecting = false
  private closed = false
  private selfTest: Promise<void> | undefined
  private onSelfTestNotification: (() => void) | undefined
  /** Whether notifications are delivered, or undefined until that is known. */
  receivesNotifications: boolean | undefined

  constructor(
    private readonly main: ReconnectingConnection,
    private readonly connect: ConnectFunction,
    private readonly hasListenUrl: boolean,
    private readonly translateError: (error: unknown) => StoreFailure,
  ) {}

  async listen(session: string, listener: BackendListener): Promise<void> {
    this.listeners.set(session, listener)
    try {
      if (this.receivesNotifications !== false) await withProcessAlive(() => this.subscribe(session))
    } catch (error) {
      this.listeners.delete(session)
      throw this.translateError(error)
    }
    if (!this.receivesNotifications) listener.onWarning('NO_WAKE_UP', NO_NOTIFICATIONS_WARNING)
  }

  async unlisten(session: string, listener: BackendListener): Promise<void> {
    if (this.listeners.get(session) !== listener) return
    this.listeners.delete(session)
    if (this.closed || !this.receivesNotifications || this.connection === undefined) return
    const { channels } = await this.connection.open().catch((error) => Promise.reject(this.translateError(error)))
    await (channels?.unlisten(getChannelName(session)) ?? this.connection.query(`UNLISTEN ${quoteChannel(session)}`))
  }

  close(): void {
    this.closed = true
    if (this.connection !== this.main) this.connection?.close()
  }

  /** Subscribes a new connection to the channels of all sessions. */
  async onConnected(connection: DriverConnection, source = this.connection): Promise<void> {
    if (source === undefined || source !== this.connection) return
    // The connection may be idle for hours. Servers before version 14 do not have this setting.
    if (connection.channels === undefined) await connection.query('SET idle_session_timeout = 0', '').catch(() => undefined)
    await listenTo(connection, [...this.listeners.keys()])
  }

  private async subscribe(session: string): Promise<void> {
    const { isDirect } = await this.main.open()
    this.connection ??= isDirect && !this.hasListenUrl ? this.main : this.createListenConnection()
    const { connection } = this
    await listenTo(await connection.open(), [session])
    if (connection === this.main) {
      this.receivesNotifications = true
      return
    }
    this.selfTest ??= this.runSelfTest(session)
    await this.selfTest.catch((error) => {
      this.selfTest = undefined
      throw error
    })
    if (!this.receivesNotifications) connection.close()
  }

  private createListenConnection(): ReconnectingConnection {
    const events = {
      onConnected: (connection: DriverConnection) => this.onConnected(connection),
      onNotification: (channel: string, payload: string) => this.onNotification(channel, payload),
      onConnectionLost: (error: Error) => this.onConnectionLost(error),
    }
    return new ReconnectingConnection(this.connect, events, this.translateError)
  }

  /** Sends a notification to this process. A pooler accepts LISTEN but may then switch server connections, so that nothing is delivered. */
  private async runSelfTest(session: string): Promise<void> {
    const received = new Promise<true>((resolve) => {
      this.onSelfTestNotification = () => resolve(true)
    })
    const sentMs = systemClock.now()
    await this.main.query("SELECT pg_notify($1, '')::text", getChannelName(session))
    const timeoutMs = Math.max(SELF_TEST_TIMEOUT_MS, SELF_TEST_ROUND_TRIPS * (systemClock.now() - sentMs))
    this.receivesNotifications = await Promise.race([received, sleep(systemClock, timeoutMs).then(() => false)])
  }

  /** @param source the receiving connection. The self-test passes only on the LISTEN connection: a pooler may deliver to any of them */
  onNotification(channel: string, payload: string, source = this.connection): void {
    if (payload === '') {
      if (source === this.connection) this.onSelfTestNotification?.()
    } else this.listeners.get(channel.slice(CHANNEL_PREFIX.length))?.onMessage(payload)
  }

  onConnectionLost(error: Error, source = this.connection): void {
    if (source === undefined || source !== this.connection) return
    for (const listener of [...this.listeners.values()]) listener.onDisconnected(error)
    if (!this.reconnecting) void this.reconnect()
  }

  /** Reconnects with backoff, until it succeeds or no listeners remain. */
  private async reconnect(): Promise<void> {
    this.reconnecting = true
    for (let attempt = 0; !this.closed && this.listeners.size > 0; attempt++) {
      const connecting = (this.connection as ReconnectingConnection).open()
      if (await connecting.then(Boolean, () => false)) {
        for (const listener of [...this.listeners.values()]) listener.onRestored()
        break
      }
      await sleep(systemClock, reconnectDelayMs(attempt))
    }
    this.reconnecting = false
  }
}

async function listenTo(connection: DriverConnection, sessions: readonly string[]): Promise<void> {
  for (const session of sessions) {
    await (connection.channels?.listen(getChannelName(session)) ?? connection.query(`LISTEN ${quoteChannel(session)}`, ''))
  }
}

const CHANNEL_PREFIX = 'halocksmith_'

/** The channel name may contain the secret session, because PostgreSQL does not reveal other clients' channels. */
export function getChannelName(session: string): string {
  return CHANNEL_PREFIX + session
}

function quoteChannel(session: string): string {
  return `"${getChannelName(session).replaceAll('"', '""')}"`
}
