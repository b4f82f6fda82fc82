/** Sets up the session of a direct connection. Behind a pooler, other clients would inherit the settings. */

import type { DriverConnection, PostgresRow } from '../drivers/driver-connection.js'
import { isStatementError } from '../failures.js'
import { buildLockKeySql } from '../table/connection-keys.js'
import { LOCK_TIMEOUT } from '../table/lock-table.js'

/** PGlite, which is built with Emscripten, has one session for all clients. */
const HAS_OWN_SESSION_SQL = "version() NOT ILIKE '%emscripten%'"

/**
 * - A prepared statement keeps its plan until the table is analyzed again. The plan must use the index even if the table was small.
 * - A scan that the planner cannot avoid then has a huge cost, which would start the JIT compiler.
 * - Every change to a long queue compresses it. LZ4 is several times faster than the default, but not every server is built with it.
 * - A statement that waits for a lock ends by itself, unless the application has its own limit.
 */
const SETTINGS_SQL = `SELECT count(set_config(name, value, false))::text FROM pg_settings
  JOIN (VALUES ('enable_seqscan', 'off'), ('enable_bitmapscan', 'off'), ('jit', 'off'), ('default_toast_compression', 'lz4'),
    ('lock_timeout', '${LOCK_TIMEOUT}')) AS wanted (name, value) USING (name)
  WHERE (enumvals IS NULL OR value = ANY (enumvals)) AND (name <> 'lock_timeout' OR setting = '0') AND ${HAS_OWN_SESSION_SQL}`

interface SessionSetup {
  /** The connection's key (see `connection-keys.ts`), if it has one. */
  readonly key?: number | undefined
  /** The rows of the query, in any order. */
  readonly rows: readonly PostgresRow[]
}

/** Sets up the session and runs `query` in the same round trip. The server may refuse the settings and the key, which locking does not need. */
export async function setUpSession(connection: DriverConnection, query: string): Promise<SessionSetup> {
  if (!connection.isDirect) return { rows: await connection.query(query, '') }
  try {
    const rows = await connection.query(
      `WITH setup AS MATERIALIZED (SELECT (${SETTINGS_SQL}) AS settings, CASE WHEN ${HAS_OWN_SESSION_SQL} THEN ${buildLockKeySql()} END AS key)
        SELECT * FROM setup LEFT JOIN (SELECT 'true' AS found, * FROM (${query}) AS q) AS q ON true`,
      '',
    )
    return { key: Number(rows[0]?.key) || undefined, rows: rows.filter(({ found }) => found) }
  } catch (error) {
    if (!isStatementError(error)) throw error
    // A refusal of advisory locks has also undone the settings.
    await connection.query(SETTINGS_SQL, '').catch(() => undefined)
    return { rows: await connection.query(query, '') }
  }
}
