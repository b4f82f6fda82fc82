/**
 * The adapter for an external Valkey GLIDE client. GLIDE does not report its connection state, so a failed command marks the client down,
 * and a repeated probe command detects when it is up again. In between, commands fail immediately, because each would only time out.
 */

import { createHash } from 'node:crypto'
import { atExit } from '../../../../util/process/at-exit.js'
import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import { type ChannelListener, ClientError, replyError, type WakeKind } from '../client.js'
import { ResponseWatchdog } from '../shared/connection/response-watchdog.js'
import { ExternalClient } from '../shared/external/external-client.js'
import { PinnedDatabase } from '../shared/external/pinned-database.js'
import { isLoginError, toSubscriberLoginError } from '../shared/library-errors.js'
import {
  BYTES_DECODER,
  drainRepliesSync,
  duplicateClient,
  type GlideClient,
  type GlideCommandOptions,
  isResponding,
  translateGlideError,
} from './library.js'
import { type GlideChannelKind, GlideSubscriber } from './subscriber.js'

/** The delay between probes. Each probe also takes up to GLIDE's `requestTimeout`. */
const PROBE_INTERVAL_MS = 100

/** The `requestTimeout` of the fallback client. */
const FALLBACK_TIMEOUT_MS = 2_000
const MIN_REFRESH_INTERVAL_MS = 1_000

const COMMAND_OPTIONS = Object.freeze({ decoder: BYTES_DECODER })

/** Created locally, because GLIDE logs every error reply to stdout unless the application disables that. */
const NO_SCRIPT_REPLY = 'NOSCRIPT the script has not been loaded on this connection yet'

/** A command that is repeated until the server replies. */
export interface ProbeCommand {
  readonly args: readonly string[]
  readonly options?: GlideCommandOptions
}

const PING: ProbeCommand = { args: ['PING'] }

export class GlideAdapter extends ExternalClient {
  readonly library: string = 'glide'
  override readonly wake: WakeKind
  private readonly subscriber: GlideSubscriber
  /** A duplicate that replaces the external client if that stops responding or its server is no longer the primary. */
  private fallback: GlideClient | undefined
  private replacing = false
  private abandoning: Promise<void> | undefined
  /** When {@link refreshTopology} last tried a fallback client. */
  private lastRefreshMs = Number.NEGATIVE_INFINITY
  private readonly watchdog: ResponseWatchdog
  private isDown = false
  private probing = false
  private probeTimer: Timer | undefined
  /** The hashes of the scripts that were sent with EVAL on this connection. */
  private readonly loadedScripts = new Set<string>()
  private readonly database: PinnedDatabase
  private isDatabasePinned = false

  constructor(
    private readonly external: GlideClient,
    private readonly clock: Clock = systemClock,
  ) {
    super()
    this.watchdog = new ResponseWatchdog(clock, () => this.startProbing(undefined))
    // Pub/Sub needs a second client. That is impossible if the application has wrapped GLIDE's class, or if this version of GLIDE can
    // subscribe only when a client is created.
    const canSubscribe =
      typeof external.constructor.createClient === 'function' && external.config !== undefined && typeof external.subscribe === 'function'
    if (canSubscribe) {
      const isCluster = Boolean(external.invokeScriptWithRoute)
      this.wake = isCluster ? 'spublish' : 'publish'
    } else {
      this.wake = 'none'
    }

    this.subscriber = new GlideSubscriber(external, clock)
    this.database = new PinnedDatabase({
      send: (args) => this.send(args, COMMAND_OPTIONS, this.rethrow),
      sendExternal: (args) => external.customCommand(args, COMMAND_OPTIONS).then(decodeReply),
      getSelectedDatabase: () => this.configuredDatabase,
    })
  }

  protected get client(): GlideClient {
    return this.fallback ?? this.external
  }

  get isUp(): boolean {
    return !this.closed && !this.isDown && this.isOpen
  }

  reconnect(_key?: string): void {
    this.startProbing(undefined)
  }

  abandonConnection(): Promise<void> {
    // Each command in flight reports the same connection, and has to wait for the same replacement.
    this.abandoning ??= this.tryFallback().finally(() => {
      this.abandoning = undefined
    })
    return this.abandoning
  }

  refreshTopology(replyCode?: string): void {
    const nowMs = this.clock.now()
    // A server that is loading its dataset will serve as the primary again. Rate-limited, because during a failover a new client may reach
    // the old primary again.
    if (replyCode === 'LOADING' || nowMs < this.lastRefreshMs + MIN_REFRESH_INTERVAL_MS) return
    this.lastRefreshMs = nowMs
    void this.tryFallback().then(() => this.subscriber.replaceClient())
  }

  command(args: readonly string[], _key?: string): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.downReason)
    return this.isDatabasePinned ? this.database.send(args) : this.send(args, COMMAND_OPTIONS, this.rethrow)
  }

  pinDatabase(): void {
    this.isDatabasePinned = true
    // Do not make a `lazyConnect` client connect just for this.
    if (this.external.config?.lazyConnect !== true) this.database.identifyConnection()
  }

  sendOnExit(args: readonly string[], key?: string): void {
    if (!this.isUp) return
    this.command(args, key).catch(() => {})
    this.client.writeBufferedRequestsToSocket?.()
    // Must run after all other exit handlers have sent their commands.
    atExit(this.drainReplies, true)
  }

  subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.subscribeChannel('exact', channel, listener)
  }

  protected async subscribeChannel(kind: GlideChannelKind, channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.wake === 'none') throw new ClientError('CONNECTION', 'this GLIDE client cannot be duplicated for Pub/Sub')
    if (!this.isUp) throw this.downReason
    // A claim will follow soon and should not have to wait for the detection.
    if (this.isDatabasePinned) this.database.startDetection()
    return this.subscriber.subscribe(kind, channel, listener).catch((error) => {
      throw isLoginError(error) ? toSubscriberLoginError(error) : error
    })
  }

  override async close(): Promise<void> {
    this.probeTimer?.cancel()
    this.watchdog.close()
    this.subscriber.close()
    this.fallback?.close()
    await super.close()
  }

  /** @param onError the rejection handler, which must throw */
  protected send(args: readonly string[], options: GlideCommandOptions, onError: (error: unknown) => never): Promise<unknown> {
    const [name, script = ''] = args
    if (!this.isUp) return Promise.reject(this.downReason)
    if (name === 'EVALSHA' && !this.loadedScripts.has(script)) return Promise.reject(replyError(NO_SCRIPT_REPLY))
    if (name === 'EVAL') this.loadedScripts.add(createHash('sha1').update(script).digest('hex'))
    this.watchdog.recordRequest(args)
    return this.client.customCommand(args, options).then(this.onReply, onError)
  }

  /** GLIDE does not detect dead connections. Creates a fallback client, which replaces the current client if it gets a reply first. */
  private async tryFallback({ args, options }: ProbeCommand = PING, hasRecovered: () => boolean = () => false): Promise<void> {
    if (this.replacing || this.closed || this.wake === 'none') return
    this.replacing = true
    // If `createClient` rejects, the current client stays in use, and the next failure tries again.
    const candidate = await this.createFallback().catch(() => undefined)
    const hasResponded = candidate !== undefined && (await isResponding(candidate, args, options))
    this.replacing = false
    if (!hasResponded || hasRecovered() || this.closed) return candidate?.close()
    this.fallback?.close()
    this.fallback = candidate
    this.markDown(new ClientError('CONNECTION', "the client's connection is no longer usable, switching to a fallback connection"))
    this.markUp()
  }

  private async createFallback(): Promise<GlideClient> {
    const client = await duplicateClient(this.external, { requestTimeout: FALLBACK_TIMEOUT_MS })
    const databaseId = await this.database.resolveDatabase((args) => client.customCommand(args, COMMAND_OPTIONS).then(decodeReply))
    if (databaseId === undefined || databaseId === this.configuredDatabase) return client
    // Recreate the client with the database as an option, because GLIDE forgets a SELECT when it reconnects.
    client.close()
    return duplicateClient(this.external, { requestTimeout: FALLBACK_TIMEOUT_MS, databaseId })
  }

  private get configuredDatabase(): number {
    return Number(this.external.config?.databaseId ?? 0)
  }

  private readonly onReply = (reply: unknown): unknown => {
    this.watchdog.recordReply()
    return decodeReply(reply)
  }

  /** Also starts probing the server, unless the error is a server reply. */
  protected override translateError(error: unknown, probeCommand?: ProbeCommand): ClientError {
    const clientError = translateGlideError(error)
    if (clientError.code === 'REPLY') {
      this.watchdog.recordReply()
      return clientError
    }
    this.watchdog.recordLoss()
    if (this.closed || this.hasEnded) {
      this.emitDown()
      return this.downReason
    }
    this.startProbing(probeCommand, (error as Error).name === 'ConnectionError' ? clientError : undefined)
    return clientError
  }

  /** @param loss set if the connection was lost with all its commands. Unset after a timeout, which says nothing about other commands */
  protected startProbing(probeCommand: ProbeCommand | undefined, loss?: ClientError): void {
    if (loss === undefined) void this.tryFallback(probeCommand, this.watchdog.trackReplies())
    else this.markDown(loss)
    if (this.probing || this.closed) return
    this.probing = true
    this.probe(probeCommand)
  }

  /** Called when a probe got no reply. The probe is then repeated. */
  protected onProbeFailed(error: ClientError): void {
    this.markDown(error)
  }

  /** @param always notify the listeners even if the client was not down */
  protected markUp(always = false): void {
    const wasDown = this.isDown
    this.isDown = false
    if (wasDown || always) this.emitUp()
  }

  protected markDown(error: ClientError): void {
    this.isDown = true
    this.lastLibraryError = error
    // The server may have restarted and lost its script cache.
    this.loadedScripts.clear()
    this.emitDown()
  }

  protected override get downReason(): ClientError {
    // GLIDE never stops reconnecting, whatever its last error was.
    return this.hasEnded && !this.closed ? new ClientError('CLOSED', 'the client was closed by the application') : super.downReason
  }

  protected get isOpen(): boolean {
    return this.external.isClosed !== true
  }

  private readonly drainReplies = (): void => drainRepliesSync(this.client)

  private probe(probeCommand = PING): void {
    this.watchdog.recordRequest([])
    const onReply = (): void => {
      this.watchdog.recordReply()
      this.probing = false
      this.markUp()
    }
    this.client.customCommand(probeCommand.args, probeCommand.options).then(onReply, (error) => {
      const clientError = translateGlideError(error)
      if (this.closed) return
      // An error reply, such as LOADING, also shows that the server responds.
      if (clientError.code === 'REPLY') return onReply()
      this.watchdog.recordLoss()
      this.onProbeFailed(clientError)
      if (this.hasEnded) this.probing = false
      else this.probeTimer = this.clock.after(PROBE_INTERVAL_MS, () => this.probe(probeCommand))
    })
  }

  protected override emitDown(): void {
    this.database.abortDetection(this.downReason)
    super.emitDown()
  }
}

/** Converts Buffers to strings, and RESP3 maps to flat arrays. */
export function decodeReply(reply: unknown): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString()
  if (!Array.isArray(reply)) return reply
  return reply.flatMap((item) => (isMapEntry(item) ? [decodeReply(item.key), decodeReply(item.value)] : [decodeReply(item)]))
}

function isMapEntry(item: unknown): item is { key: unknown; value: unknown } {
  return typeof item === 'object' && item !== null && !Array.isArray(item) && 'key' in item && 'value' in item
}
