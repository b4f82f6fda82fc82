/**
 * A connection to PostgreSQL, by either library. Every parameter and column is text, because callers may have changed how their library reads other
 * types.
 */

/** The values of a row by column. */
export type PostgresRow = Readonly<Record<string, string | null>>

export interface DriverConnection {
  /** Whether it certainly leads to the server itself. Behind a pooler, each statement may use another connection. */
  readonly isDirect: boolean
  /** Runs a statement. `parameter` is its `$1`, if it has one. Rejects with the library's error. */
  query(text: string, parameter: string): Promise<readonly PostgresRow[]>
  /** Present if the library listens on a connection that it manages itself. LISTEN must then not be sent as a statement. */
  readonly channels?: { listen(channel: string): Promise<void>; unlisten(channel: string): Promise<void> }
  /** Closes the connection at once, even if a statement is under way. */
  close(): void
}

export interface DriverConnectionEvents {
  onNotification(channel: string, payload: string): void
  onClosed(error: Error): void
}

/** Opens a connection, which must not keep the process alive. */
export type ConnectFunction = (events: DriverConnectionEvents) => Promise<DriverConnection>

export interface PostgresDriver {
  readonly connect: ConnectFunction
  /** The server's address for messages, without user and password. */
  readonly address: string
}
