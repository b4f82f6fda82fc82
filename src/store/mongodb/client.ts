/** Runs commands on the application's client. They bypass its collections, whose concerns and preferences must not apply to locks. */

import { systemClock } from '../../util/time/clock.js'
import { AbortController } from '../../util/time/native-timers.js'
import { setReplyTimer } from '../../util/time/reply-timer.js'
import { StoreFailure } from '../store.js'
import type { Topology } from './topology.js'
import { OLDEST_DRIVER } from './versions.js'

export const COMMAND_OPTIONS = { readPreference: 'primary', promoteValues: true, promoteLongs: true, useBigInt64: false, raw: false }
export const PING: Request = { command: { ping: 1 } }
/**
 * Replaces the driver's abort, which has no time limit, and waits on the server behind a `fsyncLock()`. A router needs it: after a timeout
 * on one shard, it leaves the transaction open on the others.
 */
export const ABORT_COMMAND = { abortTransaction: 1, maxTimeMS: 500, writeConcern: { w: 1 } }
const PING_TIMEOUT_MS = 5_000

interface Session {
  startTransaction(options: object): void
  inTransaction(): boolean
  endSession(): Promise<unknown>
}

interface Server {
  readonly description?: { readonly isWritable: boolean }
  readonly pool?: { readonly availableConnectionCount?: number }
}

/** The optional members are internal to the driver, which has no public equivalent. They are only read, and locking works without them. */
interface Client {
  readonly s?: { readonly hasBeenClosed?: boolean }
  readonly topology?: {
    readonly description?: Topology
    readonly s?: { readonly servers?: ReadonlyMap<string, Server> }
    isDestroyed?(): boolean
  }
  readonly options?: { readonly tls?: boolean; readonly autoEncryption?: object }
  connect(): Promise<unknown>
  db(name: string): Db
  startSession(): Session
}

interface Db {
  readonly databaseName: string
  readonly client?: Client
  /** Where older drivers keep the client. */
  readonly s?: { readonly client?: Client }
  command(command: object, options: object): Promise<Reply>
}

// biome-ignore lint/suspicious/noExplicitAny: each command has its own reply
export type Reply = Record<string, any>

export interface Request {
  readonly command: object
  /** The options of a transaction for this command alone. It is never committed. */
  readonly transaction?: object | undefined
}

export interface CommandRunner {
  /** The application also uses the connections, so a reply may belong to another command. */
  readonly isShared: boolean
  /** Known after the first reply. */
  readonly databaseName: string
  /** Undefined until the driver begins to connect. */
  readonly topology: Topology | undefined
  /** The options of the application's client, if it uses TLS. */
  readonly tlsSettings?: object | undefined
  /** The application's client has `autoEncryption`, which restricts the commands for all collections. */
  readonly hasAutoEncryption?: boolean
  /** Rejects with the driver's error, or a copy of it. */
  run(request: Request): Promise<Reply>
  /** Gives up the connections that may be dead, but not those that are being opened. */
  disconnect(): void
  load?(): Promise<void> | undefined
  close?(): Promise<void>
}

/** Returns undefined unless the value is a `MongoClient`, a `Db` or a Mongoose connection. */
export function toDbGetter(value: unknown): (() => Db | undefined) | undefined {
  const client = value as Record<string, unknown>
  const hasMethods = (...names: string[]) => names.every((name) => typeof client[name] === 'function')
  // Mongoose sets `db` when it connects, and replaces it when it connects again.
  if (hasMethods('openUri', 'model')) return () => client.db as Db | undefined
  let db: Db | undefined
  if (hasMethods('db', 'startSession')) return () => (db ??= (value as { db(): Db }).db())
  return hasMethods('command', 'listCollections') ? () => value as Db : undefined
}

export class ClientRunner implements CommandRunner {
  readonly isShared = true
  databaseName = ''
  private readonly running = new Set<{ abort(reason: Error): void }>()

  constructor(private readonly getDb: () => Db | undefined) {}

  get topology(): Topology | undefined {
    const topology = this.client?.topology
    return topology?.isDestroyed?.() ? undefined : topology?.description
  }

  get tlsSettings(): object | undefined {
    const options = this.client?.options
    return options?.tls ? options : undefined
  }

  get hasAutoEncryption(): boolean {
    return Boolean(this.client?.options?.autoEncryption)
  }

  run(request: Request): Promise<Reply> {
    const controller = new AbortController()
    this.running.add(controller)
    return this.send(request, controller.signal).finally(() => this.running.delete(controller))
  }

  disconnect(): void {
    for (const controller of this.running) controller.abort(new Error('the connection did not respond'))
    // The idle connections may be dead too, and each would cost another timeout. Clearing the pool would also close the healthy ones.
    for (const { description, pool } of this.client?.topology?.s?.servers?.values() ?? []) {
      if (description?.isWritable) for (let count = pool?.availableConnectionCount ?? 0; count > 0; count--) void this.checkIdleConnection()
    }
  }

  private get client(): Client | undefined {
    const db = this.getDb()
    return db?.client ?? db?.s?.client
  }

  /** Takes a connection out of the pool until it responds. */
  private async checkIdleConnection(): Promise<void> {
    const controller = new AbortController()
    const timer = setReplyTimer(systemClock, PING_TIMEOUT_MS, () => controller.abort())
    await this.send(PING, controller.signal).catch(() => {})
    timer.cancel()
  }

  private async send({ command, transaction }: Request, signal: AbortSignal): Promise<Reply> {
    const [db, client] = [this.getDb(), this.client]
    if (!db) throw new Error('the Mongoose connection is not open. Call connect()')
    this.databaseName = db.databaseName
    // After a failed attempt to connect, the driver makes no other by itself.
    if (client?.topology?.isDestroyed?.() && client.s?.hasBeenClosed === false) await client.connect()
    // Recent drivers ignore `timeoutMS`. Those before 6.13 ignore `signal`, and keep a dead connection until their monitoring fails.
    const options = { ...COMMAND_OPTIONS, signal }
    if (transaction === undefined) return db.command(command, options)
    if (client === undefined)
      throw new StoreFailure('refused', `a lock that is used with guard() requires mongodb ${OLDEST_DRIVER} or later`)
    const session = client.startSession()
    let isAnswered = true
    try {
      session.startTransaction(transaction)
      return await db.command(command, { ...options, session })
    } catch (error) {
      isAnswered = (error as Error).name === 'MongoServerError'
      throw error
    } finally {
      const admin = client.db('admin')
      if (isAnswered) await admin.command(ABORT_COMMAND, { ...options, session }).catch(() => {})
      // Otherwise, the driver would send its own abort.
      session.inTransaction = () => false
      await session.endSession()
    }
  }
}
