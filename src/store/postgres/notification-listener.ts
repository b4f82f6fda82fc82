/** Receives the messages to the sessions of this process, by LISTEN. */

import { sleep } from '../../util/async/timeout.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { systemClock } from '../../util/time/clock.js'
import type { BackendListener } from '../documents/backend.js'
import type { StoreFailure } from '../store.js'
import type { ConnectFunction, DriverConnection } from './driver-connection.js'
import { ReconnectingConnection } from './reconnecting-connection.js'

/** How long the message may take by which LISTEN is tried: this time, or so many times as long as an answer if that is longer. */
const MESSAGE_MS = 100
const ANSWERS = 3
const FIRST_RETRY_MS = 50
const LONGEST_RETRY_MS = 1_000
const SILENT =
  'waiters are not woken and ask every 200 ms: messages of PostgreSQL do not arrive, as through a pooler. Give an address that leads to the server itself as postgres: { listenUrl: … }'

export class NotificationListener {
  /** The connection on which messages arrive: the main one, if that leads to the server itself and not to a pooler. */
  private link: ReconnectingConnection | undefined
  private readonly listeners = new Map<string, BackendListener>()
  private returning = false
  private closed = false
  private trying: Promise<void> | undefined
  /** Called when the message arrives by which LISTEN is tried. */
  private tried: (() => void) | undefined
  /** Whether messages arrive. Undefined: not known yet. */
  receivesNotifications: boolean | undefined

  constructor(
    private readonly main: ReconnectingConnection,
    private readonly connect: ConnectFunction,
    /** There is a `listenUrl`. */
    private readonly isApart: boolean,
    private readonly explain: (error: unknown) => StoreFailure,
  ) {}

  async listen(session: string, listener: BackendListener): Promise<void> {
    const stay = createKeepAliveToggle()
    stay(true)
    this.listeners.set(session, listener)
    try {
      if (this.receivesNotifications !== false) await this.hear(session)
    } catch (error) {
      this.listeners.delete(session)
      throw this.explain(error)
    } finally {
      stay(false)
    }
    if (!this.receivesNotifications) listener.onWarning('NO_WAKE_UP', SILENT)
  }

  async unlisten(session: string, listener: BackendListener): Promise<void> {
    if (this.listeners.get(session) !== listener) return
    this.listeners.delete(session)
    if (this.closed || !this.receivesNotifications || this.link === undefined) return
    const { channels } = await this.link.open().catch((error) => Promise.reject(this.explain(error)))
    await (channels?.unlisten(getChannelName(session)) ?? this.link.query(`UNLISTEN ${quotedChannel(session)}`))
  }

  close(): void {
    this.closed = true
    if (this.link !== this.main) this.link?.close()
  }

  /** Listens on a new connection for all sessions. */
  async onConnected(session: DriverConnection, link = this.link): Promise<void> {
    if (link === undefined || link !== this.link) return
    // Nothing may be sent on it for hours. Servers before version 14 don't know the setting.
    if (session.channels === undefined) await session.query('SET idle_session_timeout = 0', '').catch(() => undefined)
    await listenTo(session, [...this.listeners.keys()])
  }

  private async hear(session: string): Promise<void> {
    const { isDirect } = await this.main.open()
    this.link ??= isDirect && !this.isApart ? this.main : this.makeLink()
    const { link } = this
    await listenTo(await link.open(), [session])
    if (link === this.main) {
      this.receivesNotifications = true
      return
    }
    this.trying ??= this.tryOut(session)
    await this.trying.catch((error) => {
      this.trying = undefined
      throw error
    })
    if (!this.receivesNotifications) link.close()
  }

  private makeLink(): ReconnectingConnection {
    const events = {
      onConnected: (session: DriverConnection) => this.onConnected(session),
      onNotification: (channel: string, text: string) => this.onNotification(channel, text),
      onConnectionLost: (error: Error) => this.onConnectionLost(error),
    }
    return new ReconnectingConnection(this.connect, events, this.explain)
  }

  /** Sends a message to this process. A pooler accepts LISTEN, but may use another connection afterwards, so that nothing arrives. */
  private async tryOut(session: string): Promise<void> {
    const came = new Promise<true>((resolve) => {
      this.tried = () => resolve(true)
    })
    const sentMs = systemClock.now()
    await this.main.query("SELECT pg_notify($1, '')::text", getChannelName(session))
    const limitMs = Math.max(MESSAGE_MS, ANSWERS * (systemClock.now() - sentMs))
    this.receivesNotifications = await Promise.race([came, sleep(systemClock, limitMs).then(() => false)])
  }

  /** @param link on which it arrived. Only one on the link for messages proves that LISTEN works: a pooler may deliver it to any connection */
  onNotification(channel: string, text: string, link = this.link): void {
    if (text === '') {
      if (link === this.link) this.tried?.()
    } else this.listeners.get(channel.slice(PREFIX.length))?.onMessage(text)
  }

  onConnectionLost(error: Error, link = this.link): void {
    if (link === undefined || link !== this.link) return
    for (const listener of [...this.listeners.values()]) listener.onDisconnected(error)
    if (!this.returning) void this.goBack()
  }

  /** Reconnects, until that succeeds or nobody listens any more. */
  private async goBack(): Promise<void> {
    this.returning = true
    for (let delayMs = FIRST_RETRY_MS; !this.closed && this.listeners.size > 0; delayMs = Math.min(2 * delayMs, LONGEST_RETRY_MS)) {
      const isBack = await (this.link as ReconnectingConnection).open().then(
        () => true,
        () => false,
      )
      if (isBack) {
        for (const listener of [...this.listeners.values()]) listener.onRestored()
        break
      }
      await sleep(systemClock, delayMs * (0.75 + Math.random() / 2))
    }
    this.returning = false
  }
}

async function listenTo(connection: DriverConnection, sessions: readonly string[]): Promise<void> {
  for (const session of sessions) {
    await (connection.channels?.listen(getChannelName(session)) ?? connection.query(`LISTEN ${quotedChannel(session)}`, ''))
  }
}

const PREFIX = 'halocksmith_'

/** The name of a session's channel. It is secret like the session, because PostgreSQL does not show who listens to which channel. */
export function getChannelName(session: string): string {
  return PREFIX + session
}

function quotedChannel(session: string): string {
  return `"${getChannelName(session).replaceAll('"', '""')}"`
}
