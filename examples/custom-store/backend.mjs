import { StoreFailure } from 'halocksmith/store'
import pg from 'pg'

export const CREATE_TABLE = `CREATE TABLE IF NOT EXISTS locks (
  key text COLLATE "C" PRIMARY KEY, version bigint NOT NULL, value text NOT NULL,
  held_until bigint NOT NULL, expires_at bigint NOT NULL, reserved_until bigint NOT NULL DEFAULT 0,
  reserved_by bigint NOT NULL DEFAULT 0, yields_before bigint NOT NULL DEFAULT 0
)`

// Invalid data, authentication, a missing database, privileges or table, and size limits.
const PERMANENT_ERROR = /^(22|28|3D|42|54)/

function toRecord(row) {
  return { key: row.key, version: Number(row.version), value: row.value, reservedUntilMs: Number(row.reserved_until) }
}

export class Backend {
  #pool

  constructor(connectionString) {
    // The timeouts remove dead connections from the pool.
    this.#pool = new pg.Pool({ connectionString, allowExitOnIdle: true, connectionTimeoutMillis: 4_000, query_timeout: 4_000 })
    this.#pool.on('error', () => {}) // The pool replaces an idle connection that fails.
  }

  async read(keys) {
    // The join returns the time even if no record exists.
    const { rows } = await this.query(
      `SELECT locks.*, extract(epoch FROM clock_timestamp()) * 1000 AS now
       FROM (SELECT) AS one LEFT JOIN locks ON key = ANY($1)`,
      [keys],
    )
    return { records: rows.filter((row) => row.key !== null).map(toRecord), nowMs: Number(rows[0].now) }
  }

  async write(records) {
    const { rowCount } = await this.query(
      `WITH batch AS (
         SELECT * FROM json_to_recordset($1)
         AS (key text, version bigint, value text, "heldUntilMs" bigint, "expiresAtMs" bigint, "expectedVersion" bigint)
       ), inserted AS (
         INSERT INTO locks SELECT key, version, value, "heldUntilMs", "expiresAtMs" FROM batch WHERE "expectedVersion" = 0
         ON CONFLICT DO NOTHING RETURNING 1
       ), updated AS (
         UPDATE locks
         SET version = batch.version, value = batch.value, held_until = "heldUntilMs", expires_at = "expiresAtMs", reserved_until = 0
         FROM batch WHERE locks.key = batch.key AND locks.version = "expectedVersion" RETURNING 1
       )
       SELECT * FROM inserted UNION ALL SELECT * FROM updated`,
      [JSON.stringify(records)],
    )
    return rowCount
  }

  // A reservation keeps faster processes from starving a slow one.
  async reserve(key, { version, owner, untilMs, yieldsBeforeMs, nowMs, horizonMs, rankMs }) {
    const { rowCount } = await this.query(
      `UPDATE locks SET version = $2, reserved_by = $3, reserved_until = $4, yields_before = $5
       WHERE key = $1 AND NOT (reserved_by <> $3 AND reserved_until BETWEEN $6 AND $7 AND yields_before <= $8)`,
      [key, version, owner, untilMs, yieldsBeforeMs, nowMs, horizonMs, rankMs],
    )
    return rowCount > 0
  }

  async scan(fromKey, nowMs, limit) {
    const { rows } = await this.query('SELECT * FROM locks WHERE key >= $1 AND held_until > $2 ORDER BY key LIMIT $3', [
      fromKey,
      nowMs,
      limit,
    ])
    return rows.map(toRecord)
  }

  async prune(nowMs, limit) {
    // The outer condition spares a record that was written in the meantime.
    const { rowCount } = await this.query(
      'DELETE FROM locks WHERE expires_at < $1 AND key IN (SELECT key FROM locks WHERE expires_at < $1 LIMIT $2)',
      [nowMs, limit],
    )
    return rowCount
  }

  close() {
    return this.#pool.end()
  }

  // 'refused' rejects the lock request, and means that nothing was written. 'unreachable' is retried.
  async query(text, values) {
    try {
      return await this.#pool.query(text, values)
    } catch (error) {
      throw new StoreFailure(PERMANENT_ERROR.test(error.code) ? 'refused' : 'unreachable', error.message, error)
    }
  }
}
