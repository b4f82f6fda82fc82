/**
 * The adapter to a caller's Valkey GLIDE client. GLIDE does not report the state of its connection. So a failed command shows that it is
 * down, and a repeated question shows when it is up again. In between, commands fail at once, because each would only reach its time limit.
 */

import { createHash } from 'node:crypto'
import { atExit } from '../../../../util/process/at-exit.js'
import { type Clock, systemClock, type Timer } from '../../../../util/time/clock.js'
import { type ChannelListener, ClientError, type WakeKind } from '../client.js'
import { ResponseWatchdog } from '../shared/connection/response-watchdog.js'
import { ExternalClient } from '../shared/external/external-client.js'
import { PinnedDatabase } from '../shared/external/pinned-database.js'
import { isLoginError, toSubscriberLoginError } from '../shared/library-errors.js'
import { drainRepliesSync } from './exit-flush.js'
import { BYTES_DECODER, duplicateClient, type GlideClient, type GlideCommandOptions, isResponding, translateGlideError } from './library.js'
import { type GlideChannelKind, GlideSubscriber } from './subscriber.js'

/** The pause between two questions whether the connection is up again. Each question also takes up to GLIDE's `requestTimeout`. */
const PROBE_EVERY_MS = 100

/** How long the second client may take for an answer. */
const SUBSTITUTE_TIMEOUT_MS = 2_000
const LOOK_EVERY_MS = 1_000

const COMMAND_OPTIONS = Object.freeze({ decoder: BYTES_DECODER })

/** A command that is repeated until there is an answer. */
export interface ProbeCommand {
  readonly args: readonly string[]
  readonly options?: GlideCommandOptions
}

const PING: ProbeCommand = { args: ['PING'] }

export class GlideAdapter extends ExternalClient {
  readonly library: string = 'glide'
  override readonly wake: WakeKind
  private readonly inbox: GlideSubscriber
  /** A client like the caller's, in its place: if nothing is answered there any more, or the server is no primary any more. */
  private substitute: GlideClient | undefined
  private replacing = false
  /** When a substitute was last tried because the server had shown that it is no primary. */
  private lookedAtMs = Number.NEGATIVE_INFINITY
  private readonly silence: ResponseWatchdog
  private isDown = false
  private probing = false
  private timer: Timer | undefined
  /** The hashes of the scripts whose full text was sent on this connection. */
  private readonly loaded = new Set<string>()
  private readonly home: PinnedDatabase
  private keepsDatabase = false

  constructor(
    private readonly owner: GlideClient,
    private readonly clock: Clock = systemClock,
  ) {
    super()
    this.silence = new ResponseWatchdog(clock, () => this.startProbing(undefined))
    // Messages need a second client. That is impossible if the caller has wrapped GLIDE's class, or if its version can only subscribe when
    // a client is made.
    const canHear =
      typeof owner.constructor.createClient === 'function' && owner.config !== undefined && typeof owner.subscribe === 'function'
    this.wake = canHear ? (owner.invokeScriptWithRoute ? 'spublish' : 'publish') : 'none'
    this.inbox = new GlideSubscriber(owner, clock)
    this.home = new PinnedDatabase({
      send: (args) => this.send(args, COMMAND_OPTIONS, this.rethrow),
      sendExternal: (args) => owner.customCommand(args, COMMAND_OPTIONS).then(decodeReply),
      getSelectedDatabase: () => this.configured,
    })
  }

  /** The client for commands. */
  protected get client(): GlideClient {
    return this.substitute ?? this.owner
  }

  get isUp(): boolean {
    return !this.closed && !this.isDown && this.isOpen
  }

  reconnect(_key?: string): void {
    this.startProbing(undefined)
  }

  refreshTopology(replyCode?: string): void {
    const nowMs = this.clock.now()
    // A server that loads its data will be a primary again. During a failover, another client may lead to the old primary again, so don't
    // try too often.
    if (replyCode === 'LOADING' || nowMs < this.lookedAtMs + LOOK_EVERY_MS) return
    this.lookedAtMs = nowMs
    void this.replace().then(() => this.inbox.replaceClient())
  }

  command(args: readonly string[], _key?: string): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.downReason)
    return this.keepsDatabase ? this.home.send(args) : this.send(args, COMMAND_OPTIONS, this.rethrow)
  }

  pinDatabase(): void {
    this.keepsDatabase = true
    // A client with the option `lazyConnect` should not connect only for this.
    if (this.owner.config?.lazyConnect !== true) this.home.identifyConnection()
  }

  sendOnExit(args: readonly string[], key?: string): void {
    if (!this.isUp) return
    this.command(args, key).catch(() => {})
    this.client.writeBufferedRequestsToSocket?.()
    // This must come last, after all other commands at exit.
    atExit(this.awaitLastAnswers, true)
  }

  subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.subscribeChannel('exact', channel, listener)
  }

  protected async subscribeChannel(kind: GlideChannelKind, channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.wake === 'none') throw new ClientError('CONNECTION', 'this GLIDE client can not be made a second time, to hear messages with')
    if (!this.isUp) throw this.downReason
    // A claim will follow soon, and should not have to wait for this.
    if (this.keepsDatabase) this.home.startDetection()
    return this.inbox.subscribe(kind, channel, listener).catch((error) => {
      throw isLoginError(error) ? toSubscriberLoginError(error) : error
    })
  }

  override async close(): Promise<void> {
    this.timer?.cancel()
    this.silence.close()
    this.inbox.close()
    this.substitute?.close()
    await super.close()
  }

  /** @param failed handles a failure, and throws */
  protected send(args: readonly string[], options: GlideCommandOptions, failed: (error: unknown) => never): Promise<unknown> {
    const [name, script = ''] = args
    if (!this.isUp) return Promise.reject(this.downReason)
    if (name === 'EVALSHA' && !this.loaded.has(script)) return Promise.reject(unknownScript())
    if (name === 'EVAL') this.loaded.add(createHash('sha1').update(script).digest('hex'))
    this.silence.recordRequest(args)
    return this.client.customCommand(args, options).then(this.answered, failed)
  }

  /** GLIDE does not notice a dead connection. This tries a second client, which takes the place of the present one if it is answered first. */
  private async replace({ args, options }: ProbeCommand = PING, isOver: () => boolean = () => false): Promise<void> {
    if (this.replacing || this.closed || this.wake === 'none') return
    this.replacing = true
    const next = await this.makeSubstitute()
    const isAnswered = await isResponding(next, args, options)
    this.replacing = false
    if (!isAnswered || isOver() || this.closed) return next.close()
    this.substitute?.close()
    this.substitute = next
    this.markDown(new ClientError('CONNECTION', "nothing comes of the client's own connection any more"))
    this.markUp()
  }

  private async makeSubstitute(): Promise<GlideClient> {
    const made = await duplicateClient(this.owner, { requestTimeout: SUBSTITUTE_TIMEOUT_MS })
    const databaseId = await this.home.resolveDatabase((args) => made.customCommand(args, COMMAND_OPTIONS).then(decodeReply))
    if (databaseId === undefined || databaseId === this.configured) return made
    // Make it again with the database as an option, because GLIDE forgets a selected database when it connects again.
    made.close()
    return duplicateClient(this.owner, { requestTimeout: SUBSTITUTE_TIMEOUT_MS, databaseId })
  }

  private get configured(): number {
    return Number(this.owner.config?.databaseId ?? 0)
  }

  private readonly answered = (reply: unknown): unknown => {
    this.silence.recordReply()
    return decodeReply(reply)
  }

  /** If the failure is no answer of the server, it also checks whether the server still answers. */
  protected override translateError(error: unknown, question?: ProbeCommand): ClientError {
    const plain = translateGlideError(error)
    if (plain.code === 'REPLY') {
      this.silence.recordReply()
      return plain
    }
    this.silence.recordLoss()
    if (this.closed || this.hasEnded) {
      this.emitDown()
      return this.downReason
    }
    this.startProbing(question, (error as Error).name === 'ConnectionError' ? plain : undefined)
    return plain
  }

  /** @param loss the connection was lost, and all commands with it. Undefined: a time limit was reached, which says nothing about other commands */
  protected startProbing(question: ProbeCommand | undefined, loss?: ClientError): void {
    if (loss === undefined) void this.replace(question, this.silence.trackReplies())
    else this.markDown(loss)
    if (this.probing || this.closed) return
    this.probing = true
    this.probe(question)
  }

  /** The question was not answered. It will be asked again. */
  protected onProbeFailed(error: ClientError): void {
    this.markDown(error)
  }

  /** @param always tells the watchers even if the client was not down */
  protected markUp(always = false): void {
    const wasDown = this.isDown
    this.isDown = false
    if (wasDown || always) this.emitUp()
  }

  protected markDown(error: ClientError): void {
    this.isDown = true
    this.lastLibraryError = error
    // The server may have been restarted, and does not know the scripts then.
    this.loaded.clear()
    this.emitDown()
  }

  protected override get downReason(): ClientError {
    // GLIDE never gives up by itself, whatever its last error was.
    return this.hasEnded && !this.closed ? new ClientError('CLOSED', 'the client was closed by its owner') : super.downReason
  }

  protected get isOpen(): boolean {
    return this.owner.isClosed !== true
  }

  private readonly awaitLastAnswers = (): void => drainRepliesSync(this.client)

  private probe(question = PING): void {
    this.silence.recordRequest([])
    const answered = (): void => {
      this.silence.recordReply()
      this.probing = false
      this.markUp()
    }
    this.client.customCommand(question.args, question.options).then(answered, (error) => {
      const plain = translateGlideError(error)
      if (this.closed) return
      // An error reply is an answer too, for example while the server loads its data.
      if (plain.code === 'REPLY') return answered()
      this.silence.recordLoss()
      this.onProbeFailed(plain)
      if (this.hasEnded) this.probing = false
      else this.timer = this.clock.after(PROBE_EVERY_MS, () => this.probe(question))
    })
  }

  protected override emitDown(): void {
    this.home.abortDetection(this.downReason)
    super.emitDown()
  }
}

/**
 * The server's error for an unknown script. It is made here, because GLIDE writes every error reply to the standard output, unless the
 * caller forbids it.
 */
function unknownScript(): ClientError {
  return new ClientError('REPLY', 'NOSCRIPT this script was not sent on this connection yet', 'NOSCRIPT')
}

/** Converts bytes to text, and a map of RESP3 to a flat list. */
export function decodeReply(reply: unknown): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString()
  if (!Array.isArray(reply)) return reply
  return reply.flatMap((item) => (isPair(item) ? [decodeReply(item.key), decodeReply(item.value)] : [decodeReply(item)]))
}

function isPair(item: unknown): item is { key: unknown; value: unknown } {
  return typeof item === 'object' && item !== null && !Array.isArray(item) && 'key' in item && 'value' in item
}
