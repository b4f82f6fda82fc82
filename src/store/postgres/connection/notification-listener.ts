/** Keeps this process's sessions subscribed to their notifications while they need them. Without a subscription, waiters poll. */

import { backoff } from '../../../util/async/backoff.js'
import { singleFlight } from '../../../util/async/single-flight.js'
import { waitAtMost } from '../../../util/async/timeout.js'
import { withProcessAlive } from '../../../util/process/keep-alive.js'
import { systemClock, type Timer } from '../../../util/time/clock.js'
import type { BackendListener } from '../../engine/documents/backend.js'
import { isReadOnlyError } from '../failures.js'
import { CHANNEL_PREFIX, getChannelName } from '../table/row-writes.js'
import { ListenConnection } from './listen-connection.js'
import type { ReconnectingConnection } from './reconnecting-connection.js'

/** How long a claim waits for the subscription while statements work. */
const SUBSCRIBE_TIMEOUT_MS = 1_000
const reconnectDelayMs = backoff({ baseMs: 50, maxMs: 1_000, jitter: [0.75, 1.25] })
/** While waiters poll, locks work, so attempts can be rare. */
const resubscribeDelayMs = backoff({ baseMs: 1_000, maxMs: 30_000, jitter: [0.75, 1.25] })
const NO_NOTIFICATIONS_WARNING =
  'PostgreSQL notifications are not delivered, probably because of a connection pooler. Waiting lock requests poll every 200 ms instead. Set postgres.listenUrl to a direct connection URL'

export class NotificationListener {
  private readonly connection: ListenConnection
  private readonly listeners = new Map<string, BackendListener>()
  /** The sessions that are subscribed, or have been told that notifications are not delivered. */
  private readonly subscribed = new Set<string>()
  private readonly warned = new WeakSet<BackendListener>()
  /** Why the connection was lost, until the listeners are told that the server is back. */
  private disconnectError: Error | undefined
  /** Statements work, but the subscription has failed or is overdue. */
  private isPolling = false
  /** An attempt to subscribe is running in the background, or is scheduled. */
  private isRetrying = false
  private retryTimer: Timer | undefined
  private retryCount = 0
  private pendingListenCount = 0
  private closed = false

  constructor(
    private readonly main: ReconnectingConnection,
    createSecond: () => ReconnectingConnection,
    private readonly hasListenUrl: boolean,
  ) {
    this.connection = new ListenConnection(main, createSecond, hasListenUrl)
  }

  get deliversMessages(): boolean {
    return !this.isPolling && this.connection.receivesNotifications !== false
  }

  /** Rejects only if statements fail too. An idle session is not subscribed until the next update. */
  async listen(session: string, listener: BackendListener): Promise<void> {
    this.listeners.set(session, listener)
    if (listener.isIdle?.() === true) return
    this.pendingListenCount += 1
    try {
      await withProcessAlive(async () => {
        await this.main.open()
        await this.waitOrPoll(this.subscribe())
      })
    } catch (error) {
      this.listeners.delete(session)
      this.subscribed.delete(session)
      // The session may already hold a lock.
      if (this.disconnectError !== undefined) listener.onDisconnected(this.disconnectError)
      throw error
    } finally {
      this.pendingListenCount -= 1
      this.resume()
    }
    if (this.disconnectError !== undefined) this.reportRestored()
  }

  async unlisten(session: string, listener: BackendListener): Promise<void> {
    if (this.listeners.get(session) !== listener) return
    this.listeners.delete(session)
    await this.unsubscribe(session)
  }

  /** Subscribes the remaining sessions in the background. Called before each update, because nothing is retried while all are idle. */
  resume(): void {
    if (!this.isComplete && !this.isRetrying && this.pendingListenCount === 0 && !this.closed) void this.retry()
  }

  warnAll(message: string): void {
    for (const listener of [...this.listeners.values()]) this.warn(listener, message)
  }

  close(): void {
    this.closed = true
    this.retryTimer?.cancel()
    this.connection.close()
  }

  onNotification(channel: string, payload: string, source: ReconnectingConnection): void {
    if (payload === '') this.connection.onSelfTestNotification(source)
    else this.listeners.get(channel.slice(CHANNEL_PREFIX.length))?.onMessage(payload)
  }

  onConnectionLost(error: Error, source: ReconnectingConnection): void {
    if (source !== this.connection.current || this.connection.receivesNotifications === false) return
    this.subscribed.clear()
    if (this.isPolling) return
    this.disconnectError = error
    for (const listener of [...this.listeners.values()]) listener.onDisconnected(error)
    // A read-only server accepts the connection, and the resent requests would end it again without delay. Their own retries back off.
    if (!isReadOnlyError(error)) this.resumeUnlessIdle()
  }

  private get isComplete(): boolean {
    return this.subscribed.size === this.listeners.size
  }

  private resumeUnlessIdle(): void {
    if ([...this.listeners.values()].some((listener) => listener.isIdle?.() !== true)) this.resume()
  }

  /** Subscribes all sessions, or joins the attempt in progress. Resolves to the error if it fails. */
  private readonly subscribe = singleFlight((): Promise<Error | undefined> => this.subscribeEach().catch((error) => error))

  private async subscribeEach(): Promise<void> {
    for (const [session, listener] of this.listeners) {
      if (this.subscribed.has(session)) continue
      await this.connection.listen(getChannelName(session))
      this.subscribed.add(session)
      if (!this.listeners.has(session)) await this.unsubscribe(session)
      else if (!this.connection.receivesNotifications) this.warn(listener, NO_NOTIFICATIONS_WARNING)
    }
    this.isPolling = false
    this.retryCount = 0
  }

  private async unsubscribe(session: string): Promise<void> {
    if (this.subscribed.delete(session) && this.connection.receivesNotifications) await this.connection.unlisten(getChannelName(session))
  }

  /** Falls back to polling if the subscription fails or takes long. Rejects if statements fail too. */
  private async waitOrPoll(subscribing: Promise<unknown>): Promise<void> {
    await waitAtMost(SUBSCRIBE_TIMEOUT_MS, systemClock, subscribing)
    if (this.isComplete) return
    await this.main.query('SELECT 1')
    if (!this.isPolling) this.retryCount = 0
    this.isPolling = !this.isComplete
  }

  /** Repeats with backoff, until all sessions are subscribed or none holds or awaits a lock. */
  private async retry(): Promise<void> {
    this.isRetrying = true
    // An outage is reported by the requests that fail.
    await this.resubscribe().catch(() => undefined)
    this.isRetrying = !this.isComplete && !this.closed
    if (!this.isRetrying) return
    this.retryTimer = systemClock.after((this.isPolling ? resubscribeDelayMs : reconnectDelayMs)(this.retryCount++), () => {
      this.isRetrying = false
      this.resumeUnlessIdle()
    })
  }

  private async resubscribe(): Promise<void> {
    const wasPolling = this.isPolling
    await this.main.open()
    const subscribing = this.subscribe()
    await this.waitOrPoll(subscribing)
    if (this.isPolling && !wasPolling) this.reportRestored()
    const error = await subscribing
    if (this.closed) return
    if (error === undefined) return this.reportRestored()
    // A standby refuses LISTEN, but also every write, which has its own warning.
    if (isReadOnlyError(error) && !this.hasListenUrl) return
    const remedy = this.hasListenUrl
      ? 'Correct or remove postgres.listenUrl'
      : 'Check that any pooler allows LISTEN and has a spare connection'
    const message = `Failed to subscribe to notifications, so waiting lock requests poll every 200 ms: ${error.message}. ${remedy}`
    this.warnAll(message)
  }

  /** Makes holders and waiters check their state, because they may have missed notifications. Waiters also adopt the new poll interval. */
  private reportRestored(): void {
    this.disconnectError = undefined
    for (const listener of [...this.listeners.values()]) listener.onRestored()
  }

  private warn(listener: BackendListener, message: string): void {
    if (this.warned.has(listener)) return
    this.warned.add(listener)
    listener.onWarning('NO_WAKE_UP', message)
  }
}
