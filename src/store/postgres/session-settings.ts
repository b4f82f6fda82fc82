/** Sets up the session of a direct connection. Behind a pooler, other clients would inherit the settings. */

import { buildLockKeySql } from './connection-keys.js'
import type { DriverConnection } from './driver-connection.js'

/** PGlite, which is built with Emscripten, has one session for all clients. */
const HAS_OWN_SESSION_SQL = "version() NOT ILIKE '%emscripten%'"

/**
 * - A prepared statement keeps its plan until the table is analyzed again. The plan must use the index even if the table was small.
 * - A scan that the planner cannot avoid then has a huge cost, which would start the JIT compiler.
 * - Every change to a long queue compresses it. LZ4 is several times faster than the default, but not every server is built with it.
 */
const SETTINGS_SQL = `SELECT count(set_config(name, value, false))::text FROM pg_settings
  JOIN (VALUES ('enable_seqscan', 'off'), ('enable_bitmapscan', 'off'), ('jit', 'off'), ('default_toast_compression', 'lz4')) AS wanted (name, value) USING (name)
  WHERE (enumvals IS NULL OR value = ANY (enumvals)) AND ${HAS_OWN_SESSION_SQL}`

/** Resolves to the connection's key (see `connection-keys.ts`), if it has one. Never rejects, because settings and key only affect speed. */
export async function setUpSession(connection: DriverConnection): Promise<number | undefined> {
  if (!connection.isDirect) return undefined
  try {
    const [row] = await connection.query(`SELECT (${SETTINGS_SQL}), ${buildLockKeySql()} AS key WHERE ${HAS_OWN_SESSION_SQL}`, '')
    return row?.key ? Number(row.key) : undefined
  } catch {
    // A refusal of advisory locks has also undone the settings.
    await connection.query(SETTINGS_SQL, '').catch(() => undefined)
    return undefined
  }
}
