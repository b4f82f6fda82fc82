/** What the store uses of the driver, and how it finds the application's client. */

import { LockOptionError } from '../../errors.js'
import type { Topology } from './topology.js'
import { OLDEST_DRIVER } from './versions.js'

export const COMMAND_OPTIONS = { readPreference: 'primary', promoteValues: true, promoteLongs: true, useBigInt64: false, raw: false }
export const PING: Request = { command: { ping: 1 } }
/**
 * Replaces the driver's abort, which has no time limit, and waits on the server behind a `fsyncLock()`. A router needs it: after a timeout
 * on one shard, it leaves the transaction open on the others.
 */
export const ABORT_COMMAND = { abortTransaction: 1, maxTimeMS: 500, writeConcern: { w: 1 } }
/** With the driver's 30 seconds, one lost attempt to connect would outlast a default lease. */
export const CONNECT_TIMEOUT_MS = 10_000

export interface Session {
  startTransaction(options: object): void
  abortTransaction(optionsOrCallback?: unknown): Promise<unknown>
  endSession(): Promise<unknown>
  once(event: 'ended', listener: () => void): unknown
}

/** The driver's parsed options. */
export interface ClientOptions extends Record<string, unknown> {
  readonly hosts: readonly unknown[]
}

/** `s` and `topology` are internal to the driver, which has no public equivalent. */
export interface Client {
  readonly s: { readonly options: ClientOptions; readonly hasBeenClosed: boolean; authProviders?: unknown }
  readonly topology?: { readonly description: Topology; isDestroyed(): boolean }
  readonly options: ClientOptions
  connect(): Promise<unknown>
  close(): Promise<unknown>
  db(name: string): Db
  startSession(): Session
  on(event: string, listener: (event: Reply) => void): unknown
  off(event: string, listener: () => void): unknown
}

export interface Db {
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
  /** Known after the first reply. */
  readonly databaseName: string
  /** Undefined until the driver begins to connect. */
  readonly topology: Topology | undefined
  /** The options of the application's client, if it uses TLS. */
  readonly tlsSettings?: object | undefined
  /** Rejects with the driver's error, or a copy of it. */
  run(request: Request): Promise<Reply>
  /** Gives up the connections that may be dead, but not those that are being opened. */
  disconnect(): void
  load?(): Promise<void> | undefined
  close(): Promise<void>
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

/** @throws LockOptionError if the `Db` does not say where it connects */
export function getClient(db: Db): Client {
  const client = db.client ?? db.s?.client
  if (client?.s?.options === undefined) throw new LockOptionError('client', db, `must come from mongodb ${OLDEST_DRIVER} or later`)
  return client
}
