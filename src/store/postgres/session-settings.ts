/** Tunes the session of a direct connection. Behind a pooler, other clients would inherit the settings. */

import type { DriverConnection } from './driver-connection.js'

/**
 * - A prepared statement keeps its plan until the table is analyzed again. The plan must use the index even if the table was small.
 * - A scan that the planner cannot avoid then has a huge cost, which would start the JIT compiler.
 * - Every change to a long queue compresses it. LZ4 is several times faster than the default, but not every server is built with it.
 *
 * PGlite, which is built with Emscripten, is excluded because it has one session for all clients.
 */
const SETTINGS_SQL = `SELECT set_config(name, value, false) FROM pg_settings
  JOIN (VALUES ('enable_seqscan', 'off'), ('enable_bitmapscan', 'off'), ('jit', 'off'), ('default_toast_compression', 'lz4')) AS wanted (name, value) USING (name)
  WHERE (enumvals IS NULL OR value = ANY (enumvals)) AND version() NOT ILIKE '%emscripten%'`

/** Never rejects, because the settings only affect speed. */
export async function tuneSession(connection: DriverConnection): Promise<void> {
  if (connection.isDirect) await connection.query(SETTINGS_SQL, '').catch(() => undefined)
}
