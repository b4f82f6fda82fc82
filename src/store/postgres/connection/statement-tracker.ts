/** Finds a statement that is still running after its connection was dropped. See `../../abandoned-statement.ts`. */

import { randomBytes } from 'node:crypto'
import type { DriverConnection } from '../drivers/driver-connection.js'
import { isStatementError } from '../failures.js'

/**
 * A pool's hook may have set a role that cannot see the session's statements, so this one statement runs as the login role. A server that
 * waits for its client only has a dead socket.
 */
const FIND_SQL = `SELECT coalesce(wait_event_type || ': ' || wait_event, 'running') AS state
  FROM (SELECT set_config('role', 'none', true) AS role) AS r, pg_stat_get_activity(CASE WHEN r.role IS NULL THEN 0 END)
  WHERE state = 'active' AND starts_with(query, $1::text) AND wait_event_type IS DISTINCT FROM 'Client'`

export class StatementTracker {
  /** Starts each statement. Behind a pooler, nothing else identifies it on the server. */
  private readonly comment = `/* halocksmith ${randomBytes(6).toString('hex')} */ `
  private lastConnection = { unansweredCount: 0 }

  /** @param onReply called when a statement has succeeded */
  track(connection: DriverConnection, onReply: () => void): DriverConnection['query'] {
    const counts = { unansweredCount: 0 }
    this.lastConnection = counts
    return async (sql, parameters) => {
      counts.unansweredCount += 1
      try {
        const rows = await connection.query(this.comment + sql, parameters)
        counts.unansweredCount -= 1
        onReply()
        return rows
      } catch (error) {
        if (isStatementError(error)) counts.unansweredCount -= 1
        throw error
      }
    }
  }

  /** Resolves to what a statement of the last tracked connection waits for, or to undefined if none is running or the server does not say. */
  async findAbandoned(connection: DriverConnection): Promise<string | undefined> {
    if (this.lastConnection.unansweredCount === 0) return undefined
    const rows = await connection.query(FIND_SQL, this.comment).catch((error) => (isStatementError(error) ? [] : Promise.reject(error)))
    return rows[0]?.state ?? undefined
  }
}
