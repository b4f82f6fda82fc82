import { createRequire } from 'node:module'
import pg from 'pg'
import postgresJs from 'postgres'
import { onTestFinished } from 'vitest'
import { SHARED_POSTGRES_JS } from './shared-postgres-js.js'

const load = createRequire(import.meta.url)

/** Until the test ends, the store finds postgres.js 3 as the installed package, and so opens a connection of its own with it. */
function installPostgresJs3(): void {
  const installed = load('postgres')
  const entry = load.cache[load.resolve('postgres')] as NodeJS.Module
  entry.exports = load('postgres-3-4-9')
  onTestFinished(() => {
    entry.exports = installed
  })
}

function endAfterTest<Client extends { end(): Promise<void> }>(client: Client): { client: Client } {
  onTestFinished(() => client.end())
  return { client }
}

/** Each way to connect the PostgreSQL store. A function returns the options for a URL, and must be called in a test. */
export const POSTGRES_CLIENTS: Readonly<Record<string, (url: string) => { url?: string; client?: any }>> = {
  'a URL': (url) => ({ url }),
  'a pg Pool': (url) => endAfterTest(new pg.Pool({ connectionString: url })),
  'postgres.js 4': (url) => endAfterTest(postgresJs(url)),
  'postgres.js 3': (url) => {
    installPostgresJs3()
    return endAfterTest(SHARED_POSTGRES_JS['postgres.js 3.4.9'](url))
  },
  // Pgpool-II has a process for each connection, so the pools are small.
  'a shared postgres.js 4': (url) => endAfterTest(SHARED_POSTGRES_JS['postgres.js 4'](url, { max: 2 })),
  'a shared postgres.js 3': (url) => endAfterTest(SHARED_POSTGRES_JS['postgres.js 3.4.9'](url, { max: 2 })),
}
