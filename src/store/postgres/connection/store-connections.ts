/** The connections of one PostgreSQL store: sets them up, runs statements, receives notifications, and tracks the server's health. */

import type { BackendListener } from '../../engine/documents/backend.js'
import { StoreFailure } from '../../store.js'
import type { ConnectFunction, DriverConnection, PostgresDriver, PostgresRow, SqlParameters } from '../drivers/driver-connection.js'
import { isMissingTableError, isRestrictionError, translatePostgresError } from '../failures.js'
import { ConnectionKeys } from '../table/connection-keys.js'
import { runLocateSql, type TableSetup } from '../table/table-setup.js'
import { NotificationListener } from './notification-listener.js'
import { ReconnectingConnection, type ReconnectingConnectionEvents } from './reconnecting-connection.js'
import { setUpSession } from './session-settings.js'

/** After this long without a reply, {@link StoreConnections.lastError} reports the server as unresponsive. */
const UNRESPONSIVE_MS = 500

export interface PostgresSettings {
  readonly driver: PostgresDriver
  /** The driver for the LISTEN connection, or undefined to use {@link driver}. */
  readonly listenDriver: PostgresDriver | undefined
  readonly table: TableSetup
  readonly create: boolean
  readonly prefix: string
}

export class StoreConnections {
  readonly keys = new ConnectionKeys()
  readonly connection: ReconnectingConnection
  readonly notifications: NotificationListener
  private failure: StoreFailure | undefined
  private closed = false

  constructor(
    private readonly settings: PostgresSettings,
    /** These concern only the main connection. */
    private readonly events: { onConnected(): void; onLost(): void },
  ) {
    const { driver, listenDriver } = settings
    this.connection = this.createConnection(driver, (connection) => this.setUp(connection))
    const createSecond = () => this.createConnection(listenDriver ?? driver, async () => {})
    this.notifications = new NotificationListener(this.connection, createSecond, listenDriver !== undefined)
  }

  get lastError(): StoreFailure | undefined {
    const { unresponsiveMs } = this.connection
    if (unresponsiveMs < UNRESPONSIVE_MS) return this.failure
    return this.translateError(new Error(`no response for ${(unresponsiveMs / 1_000).toFixed(1)} s`))
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    await this.notifications.listen(session, listener).catch((error) => Promise.reject(this.recordFailure(error)))
    return () => this.notifications.unlisten(session, listener)
  }

  close(): Promise<void> {
    this.closed = true
    this.notifications.close()
    return this.connection.closeWhenIdle()
  }

  async query(sql: () => string, parameters: SqlParameters, onRetry?: (failure: StoreFailure) => void): Promise<readonly PostgresRow[]> {
    try {
      const { connect } = this.connection
      const run = () => this.connection.query(sql, parameters, onRetry)
      const rows = await run().catch((error) => {
        if (isRestrictionError(error)) return this.retryWithOtherHooks(connect, run, error)
        // The table was dropped or has to be checked again. The retry opens a new connection, which sets it up.
        return isMissingTableError(error) ? run() : Promise.reject(error)
      })
      this.failure = undefined
      return rows
    } catch (error) {
      throw this.recordFailure(error)
    }
  }

  private recordFailure(error: unknown): unknown {
    if (error instanceof StoreFailure && error.kind === 'unreachable' && !this.closed) this.failure = error
    return error
  }

  /**
   * A pool's hooks may set the only role that can lock, or restrict the session so that it cannot. So a forbidden statement is repeated on a
   * connection without the hooks, or with them again. `RESET ROLE` could lift the restriction for other clients of a pooler.
   */
  private async retryWithOtherHooks<T>(used: ConnectFunction, run: () => Promise<T>, failure: StoreFailure): Promise<T> {
    const { driver } = this.settings
    const other = used === driver.connect ? driver.getConnectWithoutHooks?.() : driver.connect
    if (other === undefined) throw failure
    // A concurrent statement may have switched already.
    if (this.connection.connect === used) this.connection.reconnectWith(other)
    return run().catch((error) => Promise.reject(isRestrictionError(error) && error.kind === 'refused' ? failure : error))
  }

  private createConnection(driver: PostgresDriver, onConnected: (connection: DriverConnection) => Promise<void>): ReconnectingConnection {
    const events: ReconnectingConnectionEvents = {
      onConnected,
      onNotification: (channel, payload) => this.notifications.onNotification(channel, payload, connection),
      onConnectionLost: (error) => {
        if (connection === this.connection) this.events.onLost()
        this.notifications.onConnectionLost(error, connection)
      },
    }
    const connection = new ReconnectingConnection(driver.connect, events, (error) => this.translateError(error, driver))
    return connection
  }

  private async setUp(connection: DriverConnection): Promise<void> {
    const { table, create } = this.settings
    const { key, rows } = await runLocateSql(table, connection, (sql) => setUpSession(connection, sql))
    await table.prepare(connection, create, rows)
    this.keys.onConnected(key)
    this.events.onConnected()
  }

  private translateError(error: unknown, driver = this.settings.driver): StoreFailure {
    return translatePostgresError(error, driver.address, this.settings.table.current)
  }
}
