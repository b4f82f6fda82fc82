// @ts-check
/** The common PostgreSQL approach: a session-level advisory lock, which occupies a connection while it is held. */
import pg from 'pg'

const CONNECTIONS = 4
/** Longer than any measurement. */
const STATEMENT_TIMEOUT_MS = 60_000

/**
 * @param {string} url
 * @returns {Promise<import('./index.mjs').Locker>}
 */
export async function connect(url) {
  const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS, statement_timeout: STATEMENT_TIMEOUT_MS })
  pool.on('error', () => {})
  return {
    async acquire(name) {
      const client = await pool.connect()
      try {
        await client.query('SELECT pg_advisory_lock(hashtextextended($1, 0))', [name])
      } catch (error) {
        client.release(true)
        throw error
      }
      const release = async () => {
        await client.query('SELECT pg_advisory_unlock(hashtextextended($1, 0))', [name])
        client.release()
      }
      return { release }
    },
    close: () => pool.end(),
  }
}
