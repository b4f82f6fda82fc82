/** The store's one connection, which is opened on demand and does not keep the process alive. It never occupies the application's pool. */

import { closedFailure } from '../store.js'
import { isConflict, translateMysqlError } from './failures.js'
import type { MysqlSettings } from './options.js'
import type { Pool, PoolConnection } from './pool.js'

/** Overrides the application's options for statements and results. */
const QUERY_OPTIONS = {
  typeCast: true,
  rowsAsArray: true,
  nestTables: false,
  namedPlaceholders: false,
  queryFormat: undefined,
  trace: false,
}
/** The isolation level stays as it is: with statement-based logging, READ COMMITTED cannot write. */
const SETUP_SQL = 'SET autocommit = 1, innodb_lock_wait_timeout = 1, sql_select_limit = 1000000, sql_safe_updates = 0'

export type MysqlRow = readonly unknown[]

export class MysqlConnection {
  readonly label: string
  private session: Session | undefined
  private hasLoggedIn = false
  private isClosed = false

  constructor(private readonly settings: MysqlSettings) {
    this.label = `MySQL at ${settings.address}`
  }

  /** @throws StoreFailure */
  async query<Result = MysqlRow[]>(sql: string): Promise<Result> {
    if (this.isClosed) throw closedFailure()
    let session: Session | undefined
    try {
      if (this.session === undefined || this.session.isEnded) this.session = new Session(this.settings.getPool())
      session = this.session
      if (!session.isReady) await session.ready
      this.hasLoggedIn = true
      return (await session.query(sql)) as Result
    } catch (error) {
      const failure = translateMysqlError(error, this.label, this.settings.table, this.hasLoggedIn)
      // After a read-only error too: the address may lead to a new primary by now.
      if (!session?.isReady || (failure.kind === 'unreachable' && !isConflict(failure))) session?.end(failure)
      throw failure
    }
  }

  /** A login in progress continues, because the driver's `connectTimeout` applies to it. */
  disconnect(): void {
    if (this.session?.isLoggedIn) this.session.end(new Error('the connection did not respond'))
  }

  close(): void {
    this.isClosed = true
    this.session?.end(closedFailure())
  }
}

/** One connection, with the settings and the `connection` listeners of a pool. */
class Session {
  readonly ready: Promise<void>
  isLoggedIn = false
  isReady = false
  isEnded = false
  private connection: PoolConnection | undefined
  /** The driver does not fail the statements of a connection that it has been told to destroy. */
  private readonly pending = new Set<(error: unknown) => void>()

  constructor(source: Pool) {
    this.ready = this.open(source)
  }

  query(sql: string): Promise<unknown> {
    return this.run((callback) => this.connection?.query(sql, callback))
  }

  end(error: unknown): void {
    this.isEnded = true
    this.connection?.destroy()
    this.connection?.stream.destroy?.()
    for (const reject of this.pending) reject(error)
  }

  private async open(source: Pool): Promise<void> {
    const config = source.config.connectionConfig
    const connectionConfig = Object.assign(Object.create(Object.getPrototypeOf(config)), config)
    const pool = new (source.constructor as new (options: object) => Pool)({ config: { connectionConfig, connectionLimit: 1 } })
    const connecting = this.run<PoolConnection>((callback) => pool.getConnection(callback))
    this.adopt(pool._allConnections?.get?.(0))
    const connection = await connecting
    this.adopt(connection)
    this.isLoggedIn = true
    source.emit('connection', connection)
    // After the listeners, which may rely on these options or set them.
    await this.query(SETUP_SQL)
    Object.assign(connection.config, QUERY_OPTIONS)
    this.isReady = true
  }

  private adopt(connection: PoolConnection | undefined): void {
    this.connection = connection
    connection?.stream.unref?.()
    connection?.on('error', (error) => this.end(error))
  }

  private run<Result>(start: (callback: (error: unknown, result: Result) => void) => void): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.pending.add(reject)
      start((error, result) => {
        this.pending.delete(reject)
        if (error) reject(error)
        else resolve(result)
      })
    })
  }
}
