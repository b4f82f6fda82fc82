// Tests each way in which a bundled application can connect to PostgreSQL, and prints the results as JSON.

import { createLocksmith } from 'halocksmith'
import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres-3'
import { handOff } from './handoff.mjs'

const TTL_MS = 6_000
const POOL_SIZE = 2

function getRefusal(options) {
  try {
    createLocksmith(options)
    return 'accepted'
  } catch (error) {
    return `${error.code}: ${error.message}`
  }
}

/** Fills the client's pool for longer than a lease, while another locksmith waits for the lock. */
async function runBatch(options, query) {
  const [holder, waiter] = [createLocksmith(options), createLocksmith(options)]
  const name = crypto.randomUUID()
  const lock = await holder.acquire(name, { ttlMs: TTL_MS })
  let isRunning = true
  const next = waiter.using(name, () => (isRunning ? 'two holders' : 'kept'))
  await Promise.all(Array.from({ length: POOL_SIZE }, () => query(`SELECT pg_sleep(${(1.5 * TTL_MS) / 1_000})`)))
  lock.assertHeld()
  isRunning = false
  await holder.close()
  return next.finally(() => waiter.close())
}

async function main(url) {
  const pool = new pg.Pool({ connectionString: url, max: POOL_SIZE })
  const sql = postgres(url, { max: POOL_SIZE, transform: postgres.pascal, onnotice() {} })
  const sql3 = postgres3(url, { max: POOL_SIZE, onnotice() {} })
  const withSql = { client: sql, postgres: { driver: postgres } }
  const withSql3 = { client: sql3, postgres: { driver: postgres3 } }
  const results = {
    pool: await handOff({ client: pool }),
    poolWithListenUrl: await handOff({ client: pool, postgres: { listenUrl: url } }),
    sql: await handOff(withSql),
    sql3: await handOff(withSql3),
    sqlWithListenUrl: await handOff({ client: sql, postgres: { driver: postgres, listenUrl: url } }),
    sqlWithBadListenUrl: getRefusal({ client: sql, postgres: { driver: postgres, listenUrl: `${url}?target_session_attrs=none` } }),
    sqlWithoutDriver: getRefusal({ client: sql }),
    url: await handOff({ url }),
    batches: await Promise.all([
      runBatch({ client: pool }, (text) => pool.query(text)),
      runBatch(withSql, (text) => sql.unsafe(text)),
      runBatch(withSql3, (text) => sql3.unsafe(text)),
    ]),
  }
  await Promise.all([pool.end(), sql.end(), sql3.end()])
  console.log(JSON.stringify(results))
}

void main(process.argv[2])
