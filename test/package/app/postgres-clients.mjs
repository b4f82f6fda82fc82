// Tests each way in which a bundled application can connect to PostgreSQL, and prints the results as JSON.

import pg from 'pg'
import postgres from 'postgres'
import postgres3 from 'postgres-3'
import { handOff } from './handoff.mjs'

async function main(url) {
  const pool = new pg.Pool({ connectionString: url })
  const sql = postgres(url, { transform: postgres.pascal, onnotice() {} })
  const sql3 = postgres3(url, { max: 1, onnotice() {} })
  const results = {
    pool: await handOff({ client: pool }),
    poolWithListenUrl: await handOff({ client: pool, postgres: { listenUrl: url } }),
    sql: await handOff({ client: sql }),
    sql3: await handOff({ client: sql3 }),
    sqlWithListenUrl: await handOff({ client: sql, postgres: { listenUrl: url } }),
    url: await handOff({ url }),
  }
  await Promise.all([pool.end(), sql.end(), sql3.end()])
  console.log(JSON.stringify(results))
}

void main(process.argv[2])
