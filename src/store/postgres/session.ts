/**
 * A connection to PostgreSQL, by either library. Every parameter and column is text, because callers may have changed how their library reads other
 * types.
 */

/** The values of a row by column. */
export type Row = Readonly<Record<string, string | null>>

export interface Session {
  /** Whether it certainly leads to the server itself. Behind a pooler, each statement may use another connection. */
  readonly isDirect: boolean
  /** Runs a statement. `parameter` is its `$1`, if it has one. Rejects with the library's error. */
  ask(text: string, parameter: string): Promise<readonly Row[]>
  /** Present if the library listens on a connection that it manages itself. LISTEN must then not be sent as a statement. */
  readonly channels?: { listen(channel: string): Promise<void>; unlisten(channel: string): Promise<void> }
  /** Closes the connection at once, even if a statement is under way. */
  close(): void
}

export interface SessionEvents {
  notified(channel: string, payload: string): void
  ended(error: Error): void
}

/** Opens a connection, which must not keep the process alive. */
export type Connect = (events: SessionEvents) => Promise<Session>

export interface Driver {
  readonly connect: Connect
  /** The server's address for messages, without user and password. */
  readonly where: string
}
