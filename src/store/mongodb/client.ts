/** Runs commands on the application's client. They bypass its collections, whose concerns and preferences must not apply to locks. */

import { AbortController } from '../../util/time/native-timers.js'

interface Session {
  startTransaction(options: object): void
  endSession(): Promise<unknown>
}

interface Db {
  readonly databaseName: string
  readonly client: { startSession(): Session }
  command(command: object, options: object): Promise<Reply>
}

// biome-ignore lint/suspicious/noExplicitAny: each command has its own reply
export type Reply = Record<string, any>

export interface Request {
  readonly command: object
  readonly options: object
  /** The options of a transaction for this command alone. It is never committed. */
  readonly transaction?: object | undefined
}

export interface CommandRunner {
  /** Known after the first reply. */
  readonly databaseName: string
  /** Rejects with the driver's error, or a copy of it. */
  run(request: Request): Promise<Reply>
  /** Ends the commands in flight, and closes their connections. Recent drivers ignore `timeoutMS`. */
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
  if (hasMethods('db', 'startSession')) return () => (value as { db(): Db }).db()
  return hasMethods('command', 'listCollections') ? () => value as Db : undefined
}

export class ClientRunner implements CommandRunner {
  databaseName = ''
  private readonly running = new Set<{ abort(reason: Error): void }>()

  constructor(private readonly getDb: () => Db | undefined) {}

  run(request: Request): Promise<Reply> {
    const controller = new AbortController()
    this.running.add(controller)
    const options = { ...request.options, signal: controller.signal }
    return this.send({ ...request, options }).finally(() => this.running.delete(controller))
  }

  disconnect(): void {
    for (const controller of this.running) controller.abort(new Error('the connection did not respond'))
  }

  private async send({ command, options, transaction }: Request): Promise<Reply> {
    const db = this.getDb()
    if (!db) throw new Error('the Mongoose connection is not open. Call connect()')
    this.databaseName = db.databaseName
    if (transaction === undefined) return db.command(command, options)
    const session = db.client.startSession()
    try {
      session.startTransaction(transaction)
      return await db.command(command, { ...options, session })
    } finally {
      await session.endSession()
    }
  }
}
