import pg from 'pg'
import postgresJs from 'postgres'
import postgresJs349 from 'postgres-3-4-9'
import { onTestFinished } from 'vitest'
import type { PostgresOptions } from '../../../src/store/postgres/options.js'

/** The package of each major version. The store finds only version 4 by itself. */
export const POSTGRES_JS = { 'postgres.js 3': postgresJs349 as unknown as typeof postgresJs, 'postgres.js 4': postgresJs }

function endAfterTest<Client extends { end(): Promise<void> }>(client: Client): { client: Client } {
  onTestFinished(() => client.end())
  return { client }
}

/** Each way to connect the PostgreSQL store. A function returns the options for a URL, and must be called in a test. */
export const POSTGRES_CLIENTS: Readonly<Record<string, (url: string) => { url?: string; client?: any; postgres?: PostgresOptions }>> = {
  'a URL': (url) => ({ url }),
  'a pg Pool': (url) => endAfterTest(new pg.Pool({ connectionString: url })),
  'postgres.js 4': (url) => endAfterTest(postgresJs(url)),
  'postgres.js 3': (url) => ({ ...endAfterTest(postgresJs349(url)), postgres: { driver: postgresJs349 } }),
}
