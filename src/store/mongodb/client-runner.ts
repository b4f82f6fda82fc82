/** Runs commands on a duplicate of the application's client. In that client's pool, renewals would wait behind the application's commands. */

import { queueMicrotask } from '../../util/time/native-timers.js'
import { closedFailure } from '../store.js'
import type { Client, ClientOptions, CommandRunner, Db, Reply, Request, Session } from './client.js'
import { ABORT_COMMAND, COMMAND_OPTIONS, getClient } from './client.js'
import { duplicate, readOptions } from './duplicate.js'
import type { Topology } from './topology.js'

const SOURCE_CLOSED = 'the application has closed its MongoClient'
const NO_RESPONSE = 'the connection did not respond'

/** By the application's client. Its locksmiths share one, because each would also monitor every server. */
const ownClients = new WeakMap<Client, OwnClient>()

const isFromServer = (error: unknown) => typeof Object(error).code === 'number'

export class ClientRunner implements CommandRunner {
  databaseName = ''
  private own: OwnClient | undefined
  private timeoutCount = 0
  private isClosed = false

  constructor(private readonly getDb: () => Db | undefined) {}

  get topology(): Topology | undefined {
    return this.own?.isOpen ? this.own.client.topology?.description : undefined
  }

  get tlsSettings(): object | undefined {
    const options = this.own?.client.options
    return options?.tls ? options : undefined
  }

  async run({ command, transaction }: Request): Promise<Reply> {
    const own = this.open()
    if (!own.isConnected) {
      const countBefore = this.timeoutCount
      await own.connected
      if (this.timeoutCount > countBefore) throw new Error(NO_RESPONSE)
    }
    if (transaction === undefined) return own.send(this.databaseName, command)

    const session = own.client.startSession()
    // Otherwise, the driver would send its own abort when the session ends or the client closes. Driver 4 waits for a callback.
    session.abortTransaction = async (done) => typeof done === 'function' && done()
    let isAnswered = true
    try {
      session.startTransaction(transaction)
      return await own.send(this.databaseName, command, session)
    } catch (error) {
      isAnswered = isFromServer(error)
      throw error
    } finally {
      if (isAnswered) await own.send('admin', ABORT_COMMAND, session).catch(() => {})
      await session.endSession()
    }
  }

  disconnect(): void {
    this.timeoutCount++
    if (this.own?.isConnected && this.own.opening.size === 0) this.own.discard(new Error(NO_RESPONSE))
  }

  async close(): Promise<void> {
    this.isClosed = true
    this.use(undefined)
  }

  private open(): OwnClient {
    if (this.isClosed) throw closedFailure()
    const db = this.getDb()
    if (!db) throw new Error('the Mongoose connection is not open. Call connect()')
    const source = getClient(db)
    // The flag stays set if the application connects its client again.
    const isSourceClosed = source.s.hasBeenClosed && (source.topology?.isDestroyed() ?? true)
    if (isSourceClosed) throw new Error(SOURCE_CLOSED)

    let own = ownClients.get(source)
    if (!own?.isOpen) {
      // A client that the application has never connected knows less about the servers than our previous one did.
      own = new OwnClient(source, (source.topology === undefined && own?.lastOptions) || readOptions(source))
      ownClients.set(source, own)
    }
    this.databaseName = db.databaseName
    this.use(own)
    return own
  }

  private use(own: OwnClient | undefined): void {
    if (own !== undefined) own.userCount++
    if (this.own !== undefined && --this.own.userCount === 0) this.own.discard(closedFailure())
    this.own = own
  }
}

/** A `MongoClient` keeps the process alive, so this one closes no later than the application's. It is never opened again. */
class OwnClient {
  readonly client: Client
  readonly connected: Promise<unknown>
  /** The connections that are not ready yet. */
  readonly opening = new Set<string>()
  isOpen = true
  isConnected = false
  userCount = 0
  lastOptions: ClientOptions | undefined
  /** A client that has never connected emits no event when it is closed, but it ends its sessions. This one sends nothing. */
  private readonly sourceSession: Session
  private readonly rejecters = new Set<(reason: unknown) => void>()

  constructor(
    private readonly source: Client,
    options: ClientOptions,
  ) {
    this.client = duplicate(source, options)
    const toKey = ({ address, connectionId }: Reply) => `${address} ${connectionId}`
    this.client.on('connectionCreated', (event) => this.opening.add(toKey(event)))
    for (const name of ['connectionReady', 'connectionClosed']) this.client.on(name, (event) => this.opening.delete(toKey(event)))

    this.sourceSession = source.startSession()
    this.sourceSession.once('ended', this.followSource)
    // A client that is already closing has ended its sessions.
    source.on('topologyClosed', this.followSource)
    this.connected = this.unlessDiscarded(this.connect())
    this.connected.catch((error) => this.discard(error))
  }

  async send(databaseName: string, command: object, session?: Session): Promise<Reply> {
    if (!this.isOpen) throw new Error(NO_RESPONSE)
    try {
      return await this.unlessDiscarded(this.client.db(databaseName).command(command, { ...COMMAND_OPTIONS, session }))
    } catch (error) {
      // After any other error, the driver may have returned a connection to its pool while the reply was still to come.
      const isExpected = isFromServer(error) || (error as Error).name === 'MongoNetworkError'
      if (!isExpected) this.discard(new Error('the connection was discarded after the failure of another command'))
      throw error
    }
  }

  /** Rejects all pending commands, so that no later reply counts. It does not wait for the driver, whose `close()` has no deadline. */
  discard(reason: unknown): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.lastOptions = readOptions(this.client)
    for (const reject of this.rejecters) reject(reason)
    this.source.off('topologyClosed', this.followSource)
    void Promise.allSettled([this.sourceSession.endSession(), this.client.close()])
  }

  private readonly followSource = (): void => {
    if (this.source.s.hasBeenClosed) this.discard(new Error(SOURCE_CLOSED))
  }

  private async connect(): Promise<void> {
    // `close()` has no effect while the driver reads certificates or looks up SRV records, so it is repeated afterward.
    this.client.on('topologyOpening', () => {
      if (!this.isOpen) queueMicrotask(() => this.client.close().catch(() => {}))
    })
    await this.client.connect()
    // After a failed attempt to connect, the driver makes no other by itself, and the lock's callback probably needs the client.
    if (this.isOpen && this.source.topology?.isDestroyed()) await this.source.connect()
    this.isConnected = true
  }

  private unlessDiscarded<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.rejecters.add(reject)
      work.then(resolve, reject).finally(() => this.rejecters.delete(reject))
    })
  }
}
