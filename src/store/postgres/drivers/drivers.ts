/** Selects the driver for a URL or for the application's client. */

import { optionalRequire } from '../../../util/process/optional-require.js'
import { createLoadFailure } from '../../failure-policy.js'
import type { PostgresDriver } from './driver-connection.js'
import { createPgDriver, isPgPool, type PgPool } from './pg-driver.js'
import { createPostgresJsDriver, isPostgresJs } from './postgres-js-driver.js'

/** Returns a driver that connects with the settings of the application's client, or undefined if the client is of neither library. */
export function createDriverForClient(client: unknown, onForeignReply = () => {}): PostgresDriver | undefined {
  if (isPostgresJs(client)) return createPostgresJsDriver(client, onForeignReply)
  return isPgPool(client) ? createPgDriver(() => client) : undefined
}

const MISSING_PG = {
  url: 'the PostgreSQL store requires the "pg" package. Run "npm install pg". Bundles do not include it: in a bundle, pass a pg Pool or a postgres.js instance as client instead of url',
  listenUrl:
    'postgres.listenUrl requires the "pg" package. Run "npm install pg". Bundles do not include it: in a bundle, pass a pg Pool as client',
}

/**
 * Returns a driver that connects to a URL with `pg`. Connecting rejects with a StoreFailure if the package cannot be loaded.
 *
 * @param client the application's client. A Pool provides the `pg` Client class, so that a bundle does not have to resolve the package
 */
export function createDriverForUrl(url: string, option: keyof typeof MISSING_PG = 'url', client?: unknown): PostgresDriver {
  const getPool = (): PgPool => {
    const options = { connectionString: url }
    if (isPgPool(client)) return { Client: client.Client, options }
    const { loaded, error } = optionalRequire<Pick<PgPool, 'Client'>>('pg')
    if (loaded === undefined) throw createLoadFailure('pg', MISSING_PG[option], error)
    return { Client: loaded.Client, options }
  }
  return createPgDriver(getPool, 'url')
}
