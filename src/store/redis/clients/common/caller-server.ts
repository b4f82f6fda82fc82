/** The base of adapters to a caller's client of one server. Commands go over the caller's connection, and messages arrive on one of our own. */

import { systemClock } from '../../../../util/clock.js'
import { type ChannelListener, ClientError } from '../client.js'
import { CallerClient } from './caller-client.js'
import type { Emitter } from './caller-events.js'
import { Connection } from './connection.js'
import { HomeDatabase } from './home-database.js'
import { isLoginRefusal, isRefusal, toClientError, withoutMessages } from './library-errors.js'
import { StandIn } from './stand-in.js'
import type { Wire, WireEvents } from './wire.js'

/** How long an attempt to open another connection may take. On a slow network, a library needs several seconds for it. */
const ATTEMPT_MS = 5_000

export abstract class CallerServer extends CallerClient {
  private readonly standIn: StandIn
  private inbox: Connection<Wire> | undefined
  /** Whether a subscription on it was ever confirmed. */
  private hears = false
  /** The server has shown that it is no primary, and the next connection may lead to another one. */
  private isMoving = false
  private readonly home: HomeDatabase
  private keepsDatabase = false

  constructor(emitter: Emitter, keyPrefix: unknown) {
    super(emitter, keyPrefix)
    const port = this
    this.home = new HomeDatabase({
      send: (args) => this.standIn.send(args),
      sendTheirs: (args) => this.send(args),
      selected: () => this.selected,
    })
    this.standIn = new StandIn({
      theirs: {
        get isUp() {
          return port.isReady
        },
        send: (args) => this.send(args),
      },
      explain: (error) => this.explain(error),
      makeOwn: () => this.makeConnection("the connection in place of the client's", (wire) => this.placed(wire)),
      listener: { up: () => this.tellUp(), down: (error) => this.tellDown(error as ClientError) },
      clock: systemClock,
    })
  }

  /** Whether the caller's connection accepts commands. */
  protected abstract get isReady(): boolean
  /** Sends a command over the caller's connection. Rejects with the library's error. */
  protected abstract send(args: readonly string[]): Promise<unknown>
  /** Makes a wire with the options of the caller's connection. */
  protected abstract makeWire(events: WireEvents, attemptMs: number): Wire | Promise<Wire>
  /** The database in which such a wire begins. */
  protected abstract get configured(): number
  /** The database of the caller's connection, as far as the library knows. Undefined: it does not say. */
  protected abstract get selected(): number | undefined

  get isUp(): boolean {
    return !this.closed && this.standIn.isUp
  }

  protected override get reason(): ClientError {
    return this.standIn.problem ?? super.reason
  }

  get follows(): boolean {
    return this.isMoving
  }

  get looksForMessage(): boolean {
    return this.inbox?.looksForMessage === true
  }

  command(args: readonly string[]): Promise<unknown> {
    if (!this.isUp) return Promise.reject(this.reason)
    this.inbox?.attend()
    return this.keepsDatabase ? this.home.send(args) : this.standIn.send(args)
  }

  keepDatabase(script?: string): void {
    this.home.expected = script
    this.keepsDatabase = true
    if (this.isReady) this.home.note()
  }

  /**
   * If node-redis has commands that wait to be written, it would write this one after them, and the process ends before. So the command
   * goes over the connection for messages, if possible. That one accepts commands after all subscriptions have ended.
   */
  commandLast(args: readonly string[]): void {
    const wire = this.inbox?.wire
    if (wire?.writeLast === undefined) this.command(args).catch(() => {})
    else for (const last of [['UNSUBSCRIBE'], this.home.inPlace(args)]) wire.writeLast(last)
  }

  reconnect(): void {
    this.inbox?.reconnect()
  }

  lookAgain(replyCode = 'that it is no primary', _key?: string): void {
    // The server only loads its data, and will be a primary again.
    if (replyCode === 'LOADING') return
    this.isMoving = true
    this.standIn.leave(`the server says ${replyCode}, connecting anew`)
  }

  /**
   * Uses a connection of its own, which is opened at the first use. The caller's could be cut off: a server ends a connection with a
   * subscription if 32 MB of replies wait to be read there, and the caller may read larger values.
   */
  async subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>> {
    if (!this.isUp) throw this.reason
    // A claim will follow soon, and should not have to wait for this.
    if (this.keepsDatabase) this.home.find()
    const inbox = (this.inbox ??= this.makeConnection('the connection for messages'))
    try {
      const end = await inbox.subscribe(channel, listener)
      this.hears = true
      return end
    } catch (error) {
      if (!isLoginRefusal(error)) throw error
      // The connection would go on trying to log in, in vain.
      if (!this.hears && this.inbox === inbox) this.inbox = undefined
      if (this.inbox !== inbox) inbox.close()
      throw withoutMessages(error)
    }
  }

  override async close(): Promise<void> {
    this.standIn.close()
    this.inbox?.close()
    await super.close()
  }

  /** The caller's connection is open, perhaps again. */
  protected returned(): void {
    // ioredis reports this one turn of the event loop late, when the connection may be lost again.
    if (!this.isReady) return
    this.standIn.end(new ClientError('CONNECTION', "the client's own connection is back"))
    if (this.keepsDatabase) this.home.note()
    this.tellUp()
  }

  /** The caller's connection was lost, or could not be made. */
  protected gone(): void {
    this.home.hungUp()
    if (this.isOver) this.standIn.end(this.reason)
    if (!this.standIn.isOurs) this.tellDown()
  }

  protected override tellUp(): void {
    // Connect anew for messages too, so that they come from the same server.
    if (this.isMoving) this.inbox?.redirect('the primary is elsewhere')
    this.isMoving = false
    super.tellUp()
  }

  protected override tellDown(reason = this.reason): void {
    this.home.interrupted(reason)
    super.tellDown(reason)
  }

  private makeConnection(describe: string, finish = (wire: Wire) => wire): Connection<Wire> {
    const makeWire = async (events: WireEvents) => finish(await this.makeWire(events, ATTEMPT_MS))
    return new Connection({ describe, attemptMs: ATTEMPT_MS, clock: systemClock, makeWire })
  }

  /** Changes a wire that takes the place of the caller's connection: it is open only when it may run scripts, and is in the same database. */
  private placed(wire: Wire): Wire {
    const connect = wire.connect.bind(wire)
    wire.connect = async () => {
      await connect()
      // The wire has the login from the client's options. The client may have got another one since, and then the wire can't be used.
      await wire.send(['EVAL', 'return 1', '0']).catch((error) => {
        if (isRefusal(toClientError(error))) throw error
      })
      const database = await this.home.locate((args) => wire.send(args))
      if (database !== undefined && database !== this.configured) await wire.send(['SELECT', String(database)])
    }
    return wire
  }
}
