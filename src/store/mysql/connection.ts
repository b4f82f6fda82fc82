/** A connection of the store, which is opened on demand and does not keep the process alive. It never occupies the application's pool. */

import { systemClock } from '../../util/time/clock.js'
import { setReplyTimer } from '../../util/time/reply-timer.js'
import { waitForAbandonedStatement, waitForLastReply } from '../abandoned-statement.js'
import { closedFailure, StoreFailure } from '../store.js'
import { findLoopbackIdentity, setTlsIdentity } from '../tls-identity.js'
import { identifyTlsError } from '../tls-settings.js'
import { isConflict, isPacketTooLarge, PACKET_TOO_LARGE, READ_ONLY, translateMysqlError } from './failures.js'
import type { MysqlSettings } from './options.js'
import { ignoresVerifyIdentity, type Pool, type PoolConnection } from './pool.js'
import { FEATURES_SQL, parseFeatures, type ServerFeatures } from './server-features.js'

/** Overrides the application's options for statements and results. */
const QUERY_OPTIONS = {
  typeCast: true,
  rowsAsArray: true,
  nestTables: false,
  namedPlaceholders: false,
  queryFormat: undefined,
  trace: false,
}
/**
 * The isolation level stays as it is: with statement-based logging, READ COMMITTED cannot write. Lock waits end before the store's timeout,
 * because the server keeps the connection of a waiting statement even after its socket has closed.
 */
const SETUP_SQL =
  'SET autocommit = 1, innodb_lock_wait_timeout = 1, lock_wait_timeout = 2, sql_select_limit = 1000000, sql_safe_updates = 0'
/** The server exempts administrators from `read_only`, so the statements check it. Its value is a number or a word, by version. */
const IS_WRITABLE_SQL = "CONCAT(@@global.read_only) IN ('0', 'OFF')"
/** The default `connectTimeout` of mysql2. */
const DEFAULT_LOGIN_TIMEOUT_MS = 10_000
/** Applies if the application has disabled `connectTimeout`. */
const FALLBACK_LOGIN_TIMEOUT_MS = 30_000
const SETUP_STATEMENT_TIMEOUT_MS = 5_000
/** Besides its statement, a packet has the command and, on MySQL, two counts of query attributes. */
const PACKET_OVERHEAD_BYTES = 3
const OLD_DRIVER = 'verifying the host name requires mysql2 3.0 or later. Run "npm install mysql2@3", or use ssl-mode=VERIFY_CA'

export type MysqlRow = readonly unknown[]

export class MysqlConnection {
  readonly label: string
  /** The last server that was reached is one of several primaries, and offers consistent reads. */
  mayLag = false
  isMultiPrimary = false
  private session: Session | undefined
  private hasLoggedIn = false
  /** The name in the certificate of a server on this machine, once a check of the other one has failed. */
  private tlsName: string | undefined
  private isClosed = false

  /** @param onConnected called before the first statement of each connection */
  constructor(
    private readonly settings: MysqlSettings,
    private readonly onConnected?: () => void,
  ) {
    this.label = `MySQL at ${settings.address}`
  }

  get isConnecting(): boolean {
    return this.session?.isConnecting === true
  }

  /** A statement of an earlier connection may still run on the server. */
  get hasAbandonedStatement(): boolean {
    return this.session?.abandonedId !== undefined
  }

  /** @throws StoreFailure */
  query(sql: string): Promise<MysqlRow[]> {
    return this.withSession((session) => session.query(sql))
  }

  /** Sends nothing once the connection is open. @throws StoreFailure */
  getFeatures(): Promise<ServerFeatures> {
    return this.withSession(async ({ features }) => features)
  }

  /** Runs `SELECT … FOR UPDATE`, which must return a row. @throws StoreFailure also if the server is read-only */
  selectOnPrimary(columns: string, from: string): Promise<MysqlRow[]> {
    return this.withSession((session) => session.selectOnPrimary(columns, from))
  }

  /** Like {@link selectOnPrimary}, but waits until the server has applied the writes of the other primaries. */
  selectConsistently(columns: string, from: string): Promise<MysqlRow[]> {
    return this.withSession((session) => session.selectConsistently(columns, from))
  }

  /** @throws StoreFailure if the server is read-only */
  async checkWritable(): Promise<void> {
    await this.withSession((session) => session.selectOnPrimary())
  }

  /**
   * Resolves to the number of affected rows. On a read-only server, it resolves to 0 or rejects.
   *
   * @param toSql returns a statement that has no effect unless the given condition, if any, is true
   */
  change(toSql: (isWritable?: string) => string): Promise<number> {
    return this.withSession(async (session) => {
      const { logsStatements } = session.features
      // A replica, which is read-only, would evaluate the condition of a logged statement again, and skip the change.
      const { affectedRows } = await session.query<{ affectedRows: number }>(logsStatements ? toSql() : toSql(IS_WRITABLE_SQL))
      if (logsStatements) await session.selectOnPrimary()
      return Number(affectedRows)
    })
  }

  /** A connection that is being opened continues, because it has its own time limits. */
  disconnect(): void {
    if (this.session?.isReady) this.session.end(new Error('the connection did not respond'))
  }

  /** The next statement opens a new connection. */
  logOutIfIdle(): void {
    this.session?.logOutIfIdle()
  }

  async close(): Promise<void> {
    this.isClosed = true
    await this.session?.close()
  }

  private async withSession<Result>(work: (session: Session) => Promise<Result>): Promise<Result> {
    if (this.isClosed) throw closedFailure()
    let session: Session | undefined
    try {
      if (this.session === undefined || this.session.isEnded)
        this.session = new Session(this.settings, this.session?.abandonedId, this.tlsName)
      session = this.session
      if (!session.isReady) await session.ready
      this.hasLoggedIn = true
      this.mayLag = session.features.consistency !== undefined
      this.isMultiPrimary = session.features.isMultiPrimary
      if (!session.isUsed) {
        session.isUsed = true
        this.onConnected?.()
      }
      return await work(session)
    } catch (error) {
      const tlsName = findLoopbackIdentity(error, session?.host)
      if (session?.isReady === false && tlsName !== undefined && tlsName !== session.tlsName) {
        this.tlsName = tlsName
        session.end(error)
        return this.withSession(work)
      }
      const failure = translateMysqlError(error, this.label, this.settings.table, this.hasLoggedIn)
      // After a read-only error too: the address may lead to a new primary by now.
      if (!session?.isReady || (failure.kind === 'unreachable' && !isConflict(failure))) session?.end(failure)
      // The error advises increasing max_allowed_packet, which takes effect only on a new connection.
      if (isPacketTooLarge(failure)) session?.logOutIfIdle()
      throw failure
    }
  }
}

/** One connection, with the settings and the `connection` listeners of a pool. */
class Session {
  readonly ready: Promise<void>
  isReady = false
  isUsed = false
  isEnded = false
  features = parseFeatures([])
  private pool: Pool | undefined
  private connection: PoolConnection | undefined
  /** The driver does not fail the statements of a connection that it has been told to destroy. */
  private readonly pending = new Set<(error: unknown) => void>()

  private readonly source: Pool

  /**
   * @param abandonedId the server's ID of an earlier connection that was closed during a statement
   * @param tlsName see `setTlsIdentity()`
   */
  constructor(
    private readonly settings: MysqlSettings,
    public abandonedId: number | undefined,
    readonly tlsName: string | undefined,
  ) {
    this.source = settings.getPool()
    this.ready = this.open(this.source)
  }

  get host(): string | undefined {
    return this.source.config.connectionConfig.host
  }

  /** Requests do not wait longer for a server that has sent nothing, unless the application has chosen a `connectTimeout`. */
  get isConnecting(): boolean {
    if (this.isReady || this.isEnded) return false
    const timeoutMs = this.source.config.connectionConfig.connectTimeout || DEFAULT_LOGIN_TIMEOUT_MS
    return timeoutMs !== DEFAULT_LOGIN_TIMEOUT_MS || Boolean(this.connection?.stream.bytesRead)
  }

  query<Result = MysqlRow[]>(sql: string): Promise<Result> {
    const { maxPacketBytes } = this.features
    const packetBytes = Buffer.byteLength(sql) + PACKET_OVERHEAD_BYTES
    // The server would close the connection while the statement is still being sent. That looks like an outage, so it would be sent again.
    if (packetBytes >= maxPacketBytes) {
      const error = new Error(`a statement has ${packetBytes} bytes, and the limit is ${maxPacketBytes}`)
      return Promise.reject(Object.assign(error, { code: 'ER_NET_PACKET_TOO_LARGE', errno: Number(PACKET_TOO_LARGE) }))
    }
    return this.run<unknown>((callback) => this.connection?.query(sql, callback)) as Promise<Result>
  }

  /** Proxies send a locking read to the primary. */
  async selectOnPrimary(columns = '1', from = 'DUAL', prefix = ''): Promise<MysqlRow[]> {
    const rows = await this.query(`${prefix}SELECT ${columns}, ${IS_WRITABLE_SQL} FROM ${from} FOR UPDATE`)
    if (Number(rows[0]?.at(-1)) === 1) return rows
    throw Object.assign(new Error('read_only is set'), { code: 'ER_OPTION_PREVENTS_STATEMENT', errno: Number(READ_ONLY) })
  }

  /** The setting ends with the read. It would make later statements wait too, and a pooler may pass the session on. */
  async selectConsistently(columns: string, from: string): Promise<MysqlRow[]> {
    const { consistency, hasSetStatement } = this.features
    if (consistency === undefined) return this.selectOnPrimary(columns, from)
    if (hasSetStatement) return this.selectOnPrimary(columns, from, `SET STATEMENT ${consistency.enable} FOR `)
    // Queued together, so that no other statement runs in between.
    const [, rows] = await Promise.all([
      this.query(`SET ${consistency.enable}`),
      this.selectOnPrimary(columns, from),
      this.query(`SET ${consistency.restore}`).catch((error) => this.end(error)),
    ])
    return rows
  }

  /** Unlike {@link end}, this does not make the server log an aborted connection. */
  logOutIfIdle(): void {
    if (!this.isReady || this.isEnded || this.pending.size > 0) return
    this.isEnded = true
    this.pool?.end(() => {})
  }

  /** The driver logs out after the statements in flight. The server does not reply to that. */
  async close(): Promise<void> {
    if (this.isReady && !this.isEnded) {
      const loggedOut = new Promise<void>((resolve) => this.pool?.end(resolve))
      if (this.pending.size > 0) await waitForLastReply(loggedOut)
    }
    this.end(closedFailure())
  }

  end(error: unknown): void {
    if (this.isReady && !this.isEnded && this.pending.size > 0) this.abandonedId = this.connection?.threadId
    this.isEnded = true
    this.connection?.destroy()
    this.connection?.stream.destroy?.()
    for (const reject of this.pending) reject(error)
  }

  private async open(source: Pool): Promise<void> {
    const config = source.config.connectionConfig
    const connectionConfig = Object.assign(Object.create(Object.getPrototypeOf(config)), config)
    // The driver resumes the TLS sessions of the same `ssl` object, whose certificates are not checked again.
    if (config.ssl && typeof config.ssl === 'object') connectionConfig.ssl = { ...config.ssl }
    const pool = new (source.constructor as new (options: object) => Pool)({ config: { connectionConfig, connectionLimit: 1 } })
    this.pool = pool
    const connecting = this.run<PoolConnection>((callback) => pool.getConnection(callback))
    this.adopt(pool._allConnections?.get?.(0))
    if (!config.socketPath) setTlsIdentity(this.connection?.stream, config.host, this.tlsName)
    if (Object(config.ssl).verifyIdentity && ignoresVerifyIdentity(this.connection)) this.end(new StoreFailure('refused', OLD_DRIVER))
    // Older drivers stop their own timer at the server's greeting.
    const connection = await this.limit(connecting, config.connectTimeout || FALLBACK_LOGIN_TIMEOUT_MS).catch((error) => {
      throw identifyTlsError(error, config.ssl)
    })
    this.adopt(connection)
    source.emit('connection', connection)
    // After the listeners, which may rely on these options or set them.
    await this.limit(this.query(SETUP_SQL), SETUP_STATEMENT_TIMEOUT_MS)
    Object.assign(connection.config, QUERY_OPTIONS)
    this.features = parseFeatures(await this.limit(this.query(FEATURES_SQL), SETUP_STATEMENT_TIMEOUT_MS))
    if (this.abandonedId !== undefined) await waitForAbandonedStatement(() => this.findAbandoned())
    this.abandonedId = undefined
    this.isReady = true
  }

  /** After a restart or a failover, the ID may be that of another client. A server that waits for its client only has a dead socket. */
  private async findAbandoned(): Promise<string | undefined> {
    if (this.isEnded) throw new Error('the connection was closed')
    const namesTable = `INSTR(info, x'${Buffer.from(this.settings.table).toString('hex')}') > 0`
    // While another session is reading the text of a statement, MariaDB omits it, and reports the command `Busy`.
    const isOwn = `id = ${this.abandonedId} AND (command = 'Busy' OR ${namesTable})`
    const sql = `SELECT state FROM information_schema.processlist WHERE ${isOwn} AND state NOT IN ('Writing to net', 'Sending to client')`
    // A proxy may not support the statement.
    const rows = await this.limit(this.query(sql), SETUP_STATEMENT_TIMEOUT_MS).catch((error) => (this.isEnded ? Promise.reject(error) : []))
    return rows[0] && `${rows[0][0]}`
  }

  private limit<Result>(step: Promise<Result>, timeoutMs: number): Promise<Result> {
    const timer = setReplyTimer(systemClock, timeoutMs, () =>
      this.end(new Error(`no response for ${timeoutMs / 1_000} s while connecting`)),
    )
    return step.finally(() => timer.cancel())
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
