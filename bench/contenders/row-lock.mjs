// @ts-check
/** A minimal durable lock in PostgreSQL: one prepared statement inserts a row, and another deletes it. It cannot wait or renew. */
import { randomUUID } from 'node:crypto'
import pg from 'pg'

const ACQUIRE = `INSERT INTO locks VALUES ($1, $2, now() + interval '30 s')
  ON CONFLICT (name) DO UPDATE SET owner = $2, expires_at = excluded.expires_at WHERE locks.expires_at < now()`
const RELEASE = 'DELETE FROM locks WHERE name = $1 AND owner = $2'

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const pool = new pg.Pool({ connectionString: url, max: 4 })
  pool.on('error', () => {})
  await pool.query('CREATE TABLE IF NOT EXISTS locks (name text PRIMARY KEY, owner text NOT NULL, expires_at timestamptz NOT NULL)')
  return {
    async acquire(name) {
      const values = [name, randomUUID()]
      if ((await pool.query({ name: 'acquire', text: ACQUIRE, values })).rowCount === 0) throw new Error(`${name} is busy`)
      return { release: () => pool.query({ name: 'release', text: RELEASE, values }) }
    },
    close: () => pool.end(),
  }
}
