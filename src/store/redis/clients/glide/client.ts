/**
 * The adapter to a caller's Valkey GLIDE client. GLIDE does not report the state of its connection. So a failed command shows that it is
 * down, and a repeated question shows when it is up again. In between, commands fail at once, because each would only reach its time limit.
 */

import { createHash } from 'node:crypto'
import { atExit } from '../../../../util/at-exit.js'
import { type Clock, systemClock, type Timer } from '../../../../util/clock.js'
import { type ChannelListener, ClientError, type WakeKind } from '../client.js'
import { CallerClient } from '../common/caller-client.js'
import { HomeDatabase } from '../common/home-database.js'
import { isLoginRefusal, withoutMessages } from '../common/library-errors.js'
import { Silence } from '../common/silence.js'
import { GlideInbox, type Kind } from './inbox.js'
import { awaitLastAnswers } from './last-answers.js'
import { another, answers, BYTES, type GlideClient, type GlideCommandOptions, glideError } from './wire.js'

/** The pause between two questions whether the connection is up again. Each question also takes up to GLIDE's `requestTimeout`. */
const PROBE_EVERY_MS = 100

/** How long the second client may take for an answer. */
const SUBSTITUTE_TIMEOUT_MS = 2_000
const LOOK_EVERY_MS = 1_000

const COMMAND_OPTIONS = Object.freeze({ decoder: BYTES })

/** A command that is repeated until there is an answer. */
export interface Question {
  readonly args: readonly string[]
  readonly options?: GlideCommandOptions
}

const PING: Question = { args: ['PING'] }

export class GlideAdapter extends CallerClient {
  readonly library: string = 'glide'
  override readonly wake: WakeKind
  private readonly inbox: GlideInbox
  /** A client like the caller's, in its place: if nothing is answered there any more, or the server is no primary any more. */
  private substitute: GlideClient | undefined
  private replacing = false
  /** When a substitute was last tried because the server had shown that it is no primary. */
  private lookedAtMs = Number.NEGATIVE_INFINITY
  private readonly silence: Silence
  private isDown = false
  private probing = false
  private timer: Timer | undefined
  /** The hashes of the scripts whose full text was sent on this connection. */
  private readonly loaded = new Set<string>()
  private readonly home: HomeDatabase
  private keepsDatabase = false

  constructor(
    private readonly owner: GlideClient,
    private readonly clock: Clock = systemClock,
  ) {
    super()
    this.silence = new Silence(clock, () => this.suspect(undefined))
    // Messages need a second client. That is impossible if the caller has wrapped GLIDE's class, or if its version can only subscribe when
    // a client is made.
    const canHear =
      typeof owner.constructor.createClient === 'function' && owner.config !== undefined && typeof owner.subscribe === 'function'
    this.wake = canHear ? (owner.invokeScriptWithRoute ? 'spublish' : 'publish') : 'none'
    this.inbox = new GlideInbox(owner, clock)
    this.home = new HomeDatabase({
      send: (args) => this.send(args, COMMAND_OPTIONS, this.rethrow),
      sendTheirs: (args) => owner.customCommand(args, COMMAND_OPTIONS).then(asText),
      selected: () => this.configured,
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
    this.suspect(undefined)
  }

  lookAgain(replyCode?: string): void {
    const nowMs = this.clock.now()
    // A server that loads its data will be a primary again. During a failover, another client may lead to the old primary again, so don't
    // try too often.
    if (replyCode === 'LOADING' || nowMs < this.lookedAtMs + LOOK_EVERY_MS) return
    this.lookedAtMs = nowMs
    void this.replace().then(() => this.inbox.renew())
  }

  command(args: readonly string[], _key?: string): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.reason)
    return this.keepsDatabase ? this.home.send(args) : this.send(args, COMMAND_OPTIONS, this.rethrow)
  }

  keepDatabase(): void {
    this.keepsDatabase = true
    // A client with the option `lazyConnect` should not connect only for this.
    if (this.owner.config?.lazyConnect !== true) this.home.note()
  }

  commandLast(args: readonly string[], key?: string): void {
    if (!this.isUp) return
    this.command(args, key).catch(() => {})
    this.client.writeBufferedRequestsToSocket?.()
    // This must come last, after all other commands at exit.
    atExit(this.awaitLastAnswers, true)
  }

  subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    return this.hear('exact', channel, listener)
  }

  protected async hear(kind: Kind, channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (this.wake === 'none') throw new ClientError('CONNECTION', 'this GLIDE client can not be made a second time, to hear messages with')
    if (!this.isUp) throw this.reason
    // A claim will follow soon, and should not have to wait for this.
    if (this.keepsDatabase) this.home.find()
    return this.inbox.subscribe(kind, channel, listener).catch((error) => {
      throw isLoginRefusal(error) ? withoutMessages(error) : error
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
    if (!this.isUp) return Promise.reject(this.reason)
    if (name === 'EVALSHA' && !this.loaded.has(script)) return Promise.reject(unknownScript())
    if (name === 'EVAL') this.loaded.add(createHash('sha1').update(script).digest('hex'))
    this.silence.asked(args)
    return this.client.customCommand(args, options).then(this.answered, failed)
  }

  /** GLIDE does not notice a dead connection. This tries a second client, which takes the place of the present one if it is answered first. */
  private async replace({ args, options }: Question = PING, isOver: () => boolean = () => false): Promise<void> {
    if (this.replacing || this.closed || this.wake === 'none') return
    this.replacing = true
    const next = await this.makeSubstitute()
    const isAnswered = await answers(next, args, options)
    this.replacing = false
    if (!isAnswered || isOver() || this.closed) return next.close()
    this.substitute?.close()
    this.substitute = next
    this.goDown(new ClientError('CONNECTION', "nothing comes of the client's own connection any more"))
    this.goUp()
  }

  private async makeSubstitute(): Promise<GlideClient> {
    const made = await another(this.owner, { requestTimeout: SUBSTITUTE_TIMEOUT_MS })
    const databaseId = await this.home.locate((args) => made.customCommand(args, COMMAND_OPTIONS).then(asText))
    if (databaseId === undefined || databaseId === this.configured) return made
    // Make it again with the database as an option, because GLIDE forgets a selected database when it connects again.
    made.close()
    return another(this.owner, { requestTimeout: SUBSTITUTE_TIMEOUT_MS, databaseId })
  }

  private get configured(): number {
    return Number(this.owner.config?.databaseId ?? 0)
  }

  private readonly answered = (reply: unknown): unknown => {
    this.silence.answered()
    return asText(reply)
  }

  /** If the failure is no answer of the server, it also checks whether the server still answers. */
  protected override explain(error: unknown, question?: Question): ClientError {
    const plain = glideError(error)
    if (plain.code === 'REPLY') {
      this.silence.answered()
      return plain
    }
    this.silence.lost()
    if (this.closed || this.isOver) {
      this.tellDown()
      return this.reason
    }
    this.suspect(question, (error as Error).name === 'ConnectionError' ? plain : undefined)
    return plain
  }

  /** @param loss the connection was lost, and all commands with it. Undefined: a time limit was reached, which says nothing about other commands */
  protected suspect(question: Question | undefined, loss?: ClientError): void {
    if (loss === undefined) void this.replace(question, this.silence.since())
    else this.goDown(loss)
    if (this.probing || this.closed) return
    this.probing = true
    this.probe(question)
  }

  /** The question was not answered. It will be asked again. */
  protected unanswered(error: ClientError): void {
    this.goDown(error)
  }

  /** @param always tells the watchers even if the client was not down */
  protected goUp(always = false): void {
    const wasDown = this.isDown
    this.isDown = false
    if (wasDown || always) this.tellUp()
  }

  protected goDown(error: ClientError): void {
    this.isDown = true
    this.lastError = error
    // The server may have been restarted, and does not know the scripts then.
    this.loaded.clear()
    this.tellDown()
  }

  protected override get reason(): ClientError {
    // GLIDE never gives up by itself, whatever its last error was.
    return this.isOver && !this.closed ? new ClientError('CLOSED', 'the client was closed by its owner') : super.reason
  }

  protected get isOpen(): boolean {
    return this.owner.isClosed !== true
  }

  private readonly awaitLastAnswers = (): void => awaitLastAnswers(this.client)

  private probe(question = PING): void {
    this.silence.asked([])
    const answered = (): void => {
      this.silence.answered()
      this.probing = false
      this.goUp()
    }
    this.client.customCommand(question.args, question.options).then(answered, (error) => {
      const plain = glideError(error)
      if (this.closed) return
      // An error reply is an answer too, for example while the server loads its data.
      if (plain.code === 'REPLY') return answered()
      this.silence.lost()
      this.unanswered(plain)
      if (this.isOver) this.probing = false
      else this.timer = this.clock.after(PROBE_EVERY_MS, () => this.probe(question))
    })
  }

  protected override tellDown(): void {
    this.home.interrupted(this.reason)
    super.tellDown()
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
export function asText(reply: unknown): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString()
  if (!Array.isArray(reply)) return reply
  return reply.flatMap((item) => (isPair(item) ? [asText(item.key), asText(item.value)] : [asText(item)]))
}

function isPair(item: unknown): item is { key: unknown; value: unknown } {
  return typeof item === 'object' && item !== null && !Array.isArray(item) && 'key' in item && 'value' in item
}
