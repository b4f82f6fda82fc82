/** The connections of one PostgreSQL store: sets them up, runs statements, receives notifications, and tracks the server's health. */

import { systemClock } from '../../util/time/clock.js'
import type { BackendListener } from '../documents/backend.js'
import { StoreFailure } from '../store.js'
import { ConnectionKeys } from './connection-keys.js'
import type { DriverConnection, PostgresDriver, PostgresRow, SqlParameters } from './driver-connection.js'
import { translatePostgresError } from './failures.js'
import { NotificationListener } from './notification-listener.js'
import { ReconnectingConnection } from './reconnecting-connection.js'
import { setUpSession } from './session-settings.js'
import type { TableSetup } from './table-setup.js'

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
  readonly canAcquireBeforeSubscribe: boolean = false
  readonly keys = new ConnectionKeys()
  readonly connection: ReconnectingConnection
  lastReplyAtMs: number | undefined
  private readonly notifications: NotificationListener
  private failure: StoreFailure | undefined
  private closed = false

  constructor(
    private readonly settings: PostgresSettings,
    private readonly onLost: () => void,
  ) {
    const { driver, listenDriver, table } = settings
    const translateError = (error: unknown) => this.translateError(error)
    const events = {
      onConnected: (connection: DriverConnection) => this.onConnected(connection),
      onNotification: (channel: string, payload: string) => this.notifications.onNotification(channel, payload, this.connection),
      onConnectionLost: (error: Error) => this.onConnectionLost(error),
    }
    this.connection = new ReconnectingConnection(driver.connect, events, translateError)
    const { connect } = listenDriver ?? driver
    this.notifications = new NotificationListener(this.connection, connect, listenDriver !== undefined, translateError)
  }

  get lastError(): StoreFailure | undefined {
    const { unresponsiveMs } = this.connection
    if (unresponsiveMs < UNRESPONSIVE_MS) return this.failure
    return this.translateError(new Error(`no response for ${(unresponsiveMs / 1_000).toFixed(1)} s`))
  }

  get canNotify(): boolean {
    return this.notifications.receivesNotifications !== false
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    await this.notifications.listen(session, listener)
    return () => this.notifications.unlisten(session, listener)
  }

  /** Called for each update, which shows that the store is in use. */
  resume(): void {
    this.notifications.resume()
  }

  close(): void {
    this.closed = true
    this.notifications.close()
    this.connection.close()
  }

  async query(sql: () => string, parameters: SqlParameters, onRetry?: (failure: StoreFailure) => void): Promise<readonly PostgresRow[]> {
    try {
      const rows = await this.connection.query(sql, parameters, onRetry).catch((error) => {
        // The table was dropped or has to be checked again. The retry opens a new connection, which sets it up.
        const isTableMissing = error instanceof StoreFailure && error.replyCode === '42P01'
        return isTableMissing ? this.connection.query(sql, parameters, onRetry) : Promise.reject(error)
      })
      this.failure = undefined
      this.lastReplyAtMs = systemClock.now()
      return rows
    } catch (error) {
      if (error instanceof StoreFailure && error.kind === 'unreachable' && !this.closed) this.failure = error
      throw error
    }
  }

  private async onConnected(connection: DriverConnection): Promise<void> {
    await this.settings.table.prepare(connection, this.settings.create)
    this.keys.onConnected(await setUpSession(connection))
    await this.notifications.onConnected(connection, this.connection)
  }

  private onConnectionLost(error: Error): void {
    this.onLost()
    this.notifications.onConnectionLost(error, this.connection)
  }

  private translateError(error: unknown): StoreFailure {
    const { driver, table } = this.settings
    return translatePostgresError(error, driver.address, table.current)
  }
}
