/**
 * A connection that is opened here, and opened again whenever it is lost. The client libraries could do that too, but their timers keep the
 * process alive while a server is down, some of them send commands twice, and all of them report it differently.
 */

import { runOutsideContext } from '../../../../../util/async/context.js'
import { createKeepAliveToggle } from '../../../../../util/process/keep-alive.js'
import type { Clock, Timer } from '../../../../../util/time/clock.js'
import { queueMicrotask } from '../../../../../util/time/native-timers.js'
import { type ChannelListener, ClientError, type ConnectionListener } from '../../client.js'
import { isAuthError, toClientError } from '../library-errors.js'
import { ConnectionSubscriptions } from './connection-subscriptions.js'
import { ResponseWatchdog } from './response-watchdog.js'
import type { Transport, TransportEvents } from './transport.js'

export interface RedisConnectionOptions<W extends Transport> {
  /** Makes a wire, which is not connected yet. */
  createTransport(events: TransportEvents): W | Promise<W>
  /** Makes a wire to the same server as the last one. Absent: `makeWire` always does. */
  createProbeTransport?(events: TransportEvents): W | Promise<W>
  /** `host:port` for errors, without credentials. */
  readonly label: string
  /** How long one attempt may take, until commands can be sent. */
  readonly connectTimeoutMs: number
  readonly clock: Clock
  /** Passwords, which must not appear in errors. */
  readonly secrets?: readonly string[]
  /**
   * How long to wait before the next attempt. Null: until somebody needs the connection. Default {@link defaultRetryDelayMs}.
   *
   * @param failures how many attempts have failed in a row. 0: a good connection was lost
   */
  getRetryDelayMs?(failures: number, error: ClientError): number | null
  /** Called when an attempt fails before there ever was a connection. True: the cause is gone, so try again at once and don't report this. */
  recover?(error: ClientError): boolean
  /** Called when this node does not have a sharded channel any more. The subscription has ended by then. */
  onChannelMoved?(channel: string): void
}

const FIRST_DELAY_MS = 20
const LONGEST_DELAY_MS = 1_000
/** After a refused password, wait longer: the server writes each attempt into its log. */
const REFUSED_DELAY_MS = 5_000
/** If a connection has lasted for so long, the next attempt follows at once. Others may be ended again and again. */
const GOOD_MS = 1_000
/** `leave` connects anew no more often than this: during a failover, the address may still lead to the old primary. */
const LEAVE_EVERY_MS = GOOD_MS

/** The default wait before the next attempt. It is random, so that not all clients come at once after a server's restart. */
export function defaultRetryDelayMs(failures: number, error: ClientError): number {
  if (isAuthError(error)) return REFUSED_DELAY_MS
  if (failures === 0) return 0
  return Math.random() * Math.min(LONGEST_DELAY_MS, FIRST_DELAY_MS * 2 ** (failures - 1))
}

interface ConnectWaiter<W> {
  resolve(wire: W): void
  reject(error: ClientError): void
}

/** If it takes longer than this to open a connection, the network is slow. */
const SLOW_MS = 1_000

/** See the top of this file. It connects at the first `start()`, `opened()`, `send()` or `subscribe()`. */
export class RedisConnection<W extends Transport> {
  /** The open wire. Undefined: there is none. */
  transport: W | undefined
  private state: 'idle' | 'connecting' | 'up' | 'waiting' | 'closed' = 'idle'
  /** The wire of the attempt under way. */
  private coming: W | undefined
  /** Counts attempts, to ignore reports of earlier ones. */
  private attempt = 0
  private failures = 0
  private beganMs = 0
  private upSinceMs = 0
  /** Whether it was ever open. */
  hasConnected = false
  private timer: Timer | undefined
  private leaving: Timer | undefined
  private readonly silence: ResponseWatchdog
  private rival: RedisConnection<W> | undefined
  private lastError: ClientError | undefined
  private holding = false
  private readonly anchor = createKeepAliveToggle()
  private readonly callers: ConnectWaiter<W>[] = []
  private readonly watchers = new Set<ConnectionListener>()
  private readonly subscriptions: ConnectionSubscriptions

  constructor(private readonly options: RedisConnectionOptions<W>) {
    this.silence = new ResponseWatchdog(options.clock, (isOver) => void this.doubt(isOver))
    this.subscriptions = new ConnectionSubscriptions(options.clock, this.silence, options.onChannelMoved)
  }

  /** Begins to connect, unless it is connected or will try again by itself. */
  start(): void {
    if (this.state === 'idle') this.begin()
  }

  /** Why there is no wire at the moment. */
  get downReason(): ClientError {
    if (this.state === 'closed') return new ClientError('CLOSED', `${this.options.label}: the client was closed`)
    if (this.lastError === undefined) return new ClientError('CONNECTION', `${this.options.label}: not connected yet`)
    return this.lastError
  }

  /** Whether the server can't be reached: more than one attempt has failed. */
  get isUnreachable(): boolean {
    return this.transport === undefined && this.failures > 1
  }

  /** Resolves to the wire as soon as it is open. Rejects if the present attempt fails, and at once between two attempts. */
  whenOpen(): Promise<W> {
    if (this.transport !== undefined) return Promise.resolve(this.transport)
    this.start()
    if (this.state !== 'connecting') return Promise.reject(this.downReason)
    return new Promise((resolve, reject) => this.callers.push({ resolve, reject }))
  }

  watch(listener: ConnectionListener): () => void {
    this.watchers.add(listener)
    return () => void this.watchers.delete(listener)
  }

  /** @param active whether the connection keeps the process alive, also while there is no socket but another attempt will follow */
  keepProcessAlive(active: boolean): void {
    this.holding = active
    this.transport?.keepProcessAlive(active)
    this.coming?.keepProcessAlive(active)
    this.fasten()
  }

  async subscribe(channel: string, listener: ChannelListener, isSharded = false): Promise<() => Promise<void>> {
    const wire = await this.whenOpen()
    // The wire was closed or lost in between. node-redis would keep the subscription in its queue for ever.
    if (wire !== this.transport) throw this.downReason
    return this.subscriptions.add(wire, channel, listener, isSharded).catch((error) => Promise.reject(this.translateError(error)))
  }

  /** Sends a command. Rejects at once while there is no connection. @throws ClientError for all failures */
  send(args: readonly string[]): Promise<unknown> {
    const { transport: wire } = this
    if (wire !== undefined) {
      this.silence.recordRequest(args)
      return wire.send(args).then(this.answered, this.refused)
    }
    this.start()
    return Promise.reject(this.downReason)
  }

  /** Replaces the open connection. Not on a slow network, before the first answers can have come: the next connection would be as slow. */
  reconnect(): void {
    const tookMs = this.upSinceMs - this.beganMs
    const isFresh = tookMs > SLOW_MS && this.options.clock.now() < this.upSinceMs + tookMs
    if (this.transport !== undefined && !isFresh)
      this.lost(new ClientError('CONNECTION', `${this.options.label}: no answer, connecting anew`))
  }

  /** Whether `attend` would check the connection now. */
  get wantsHeartbeat(): boolean {
    return this.subscriptions.isCheckDue
  }

  /** Checks the connection. To be called while messages are expected on it. */
  checkLiveness(): void {
    this.subscriptions.checkLiveness()
  }

  /** Connects anew, once a second at most, because the address may lead to another server now. */
  scheduleReconnect(reason: string): void {
    if (this.transport === undefined || this.leaving !== undefined) return
    const delayMs = this.upSinceMs + LEAVE_EVERY_MS - this.options.clock.now()
    this.leaving = this.options.clock.after(delayMs, () => this.lost(new ClientError('CONNECTION', `${this.options.label}: ${reason}`)))
  }

  /** Connects anew at once, because the address has changed. Gives up the open connection, or the present attempt. */
  redirect(reason: string): void {
    if (this.state === 'idle') return
    const { coming, transport: wire } = this
    if (wire !== undefined) this.lost(new ClientError('CONNECTION', reason))
    // A watcher may have closed it just now.
    if (this.state === 'closed') return
    this.failures = 0
    this.begin()
    coming?.destroy()
  }

  close(): void {
    if (this.state === 'closed') return
    const wire = this.transport ?? this.coming
    this.enter('closed')
    this.rival?.close()
    this.silence.close()
    wire?.destroy()
    this.answer((caller) => caller.reject(this.downReason))
    this.watchers.clear()
    this.subscriptions.clear()
  }

  /** Turns a library's error into ours, with the address and without passwords. */
  translateError(error: unknown): ClientError {
    const { label: describe, secrets = [] } = this.options
    const plain = toClientError(error, this.state === 'closed' ? 'CLOSED' : 'CONNECTION')
    let text = plain.message.replace(/\/\/[^/\s]*@/g, '//***@')
    for (const secret of secrets) text = text.replaceAll(secret, '***')
    // Add the address last, because a password may be a word in it, as in redis://:redis@redis.
    if (!text.includes(describe)) text = `${describe}: ${text}`
    return new ClientError(plain.code, text, plain.replyCode)
  }

  /** No answers come any more. The connection may be dead, or only slow. It counts as dead if a new one opens before an answer comes here. */
  private async doubt(isOver: () => boolean): Promise<void> {
    const { transport: wire } = this
    if (wire === undefined || this.rival !== undefined) return
    const { createTransport: makeWire, createProbeTransport: makeRival = makeWire } = this.options
    const rival = new RedisConnection({ ...this.options, createTransport: makeRival, getRetryDelayMs: () => null, recover: undefined })
    this.rival = rival
    const isAnswered = await rival.whenOpen().then(
      () => true,
      () => false,
    )
    rival.close()
    this.rival = undefined
    if (isAnswered && wire === this.transport && !isOver()) this.reconnect()
  }

  private begin(): void {
    this.enter('connecting')
    this.beganMs = this.options.clock.now()
    const attempt = this.attempt
    // Everything that the connection calls later runs in the async context in which it is made. That must not be a caller's.
    void runOutsideContext(() =>
      this.run(attempt).then(
        (wire) => (attempt === this.attempt ? this.succeeded(wire) : wire.destroy()),
        (error) => attempt === this.attempt && this.failed(this.translateError(error)),
      ),
    )
  }

  private async run(attempt: number): Promise<W> {
    const wire = await this.options.createTransport({
      onMessage: (channel, payload) => this.subscriptions.deliver(channel, payload),
      onConnectionLost: (error) => attempt === this.attempt && this.transport !== undefined && this.lost(this.translateError(error)),
      onChannelMoved: (channel) => attempt === this.attempt && this.subscriptions.onChannelMoved(channel),
    })
    if (attempt !== this.attempt) return wire
    this.coming = wire
    wire.keepProcessAlive(this.holding)
    const { connectTimeoutMs: attemptMs, clock } = this.options
    // The libraries only limit the time until the socket is open, and not until the server has answered.
    this.timer = clock.after(attemptMs, () => {
      wire.destroy()
      this.failed(this.translateError(`no connection within ${attemptMs} ms`))
    })
    try {
      await wire.connect()
    } catch (error) {
      wire.destroy()
      throw error
    }
    return wire
  }

  private succeeded(wire: W): void {
    this.enter('up')
    this.transport = wire
    this.hasConnected = true
    this.lastError = undefined
    this.upSinceMs = this.options.clock.now()
    // Subscribe before anything else, so that no message is missed that later commands may cause.
    this.subscriptions.attach(wire)
    this.answer((caller) => caller.resolve(wire))
    for (const watcher of this.watchers) watcher.up()
  }

  private failed(error: ClientError): void {
    if (!this.hasConnected && this.options.recover?.(error)) return this.begin()
    this.lastError = error
    this.failures++
    this.pause(error)
    this.answer((caller) => caller.reject(error))
    for (const watcher of this.watchers) watcher.down(error)
  }

  private lost(error: ClientError): void {
    const wire = this.transport
    this.lastError = error
    const wasGood = this.options.clock.now() - this.upSinceMs >= GOOD_MS
    this.failures = wasGood ? 0 : this.failures + 1
    this.pause(error)
    // Not at once: the library is about to reject the unanswered commands with the real cause.
    queueMicrotask(() => wire?.destroy())
    for (const watcher of this.watchers) watcher.down(error)
  }

  /** Waits until the next attempt is due, or until somebody needs the connection. */
  private pause(error: ClientError): void {
    const delayMs = (this.options.getRetryDelayMs ?? defaultRetryDelayMs)(this.failures, error)
    this.enter(delayMs === null ? 'idle' : 'waiting')
    if (delayMs !== null) this.timer = this.options.clock.after(delayMs, () => this.begin())
  }

  private enter(next: typeof this.state): void {
    // From now on, ignore reports of the attempt or connection that ends here. A successful attempt keeps its number.
    if (next !== 'up') this.attempt++
    this.state = next
    this.transport = undefined
    this.coming = undefined
    this.timer?.cancel()
    this.timer = undefined
    this.leaving?.cancel()
    this.leaving = undefined
    this.subscriptions.detach()
    this.fasten()
  }

  /** Keeps the process alive while there is no socket that does. */
  private fasten(): void {
    this.anchor(this.holding && (this.state === 'connecting' || this.state === 'waiting'))
  }

  private readonly answered = (reply: unknown): unknown => {
    this.silence.recordReply()
    return reply
  }

  private readonly refused = (error: unknown): never => {
    const plain = toClientError(error)
    if (plain.code !== 'REPLY') {
      this.silence.recordLoss()
      throw this.translateError(plain)
    }
    this.silence.recordReply()
    throw plain
  }

  private answer(how: (caller: ConnectWaiter<W>) => void): void {
    for (const caller of this.callers.splice(0)) how(caller)
  }
}
