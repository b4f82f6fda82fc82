/** Validates the options of the MySQL store. */

import { checkObject, rejectUnknownOptions } from '../../checks.js'
import { LockOptionError, REDACTED } from '../../errors.js'
import { optionalRequire } from '../../util/process/optional-require.js'
import { createLoadFailure } from '../failure-policy.js'
import { toUrlText } from '../misplaced-options.js'
import { checkNamespace } from '../namespace-check.js'
import type { CommonStoreOptions } from '../provider.js'
import { StoreFailure } from '../store.js'
import { type ConnectionConfig, getCorePool, type Pool } from './pool.js'
import { parseMysqlUrl } from './url.js'

/** Options for the MySQL store, passed to `createLocksmith()` as `mysql`. */
export interface MysqlOptions {
  /** The name of the lock table, optionally in another database, as in `other_db.locks`. @default 'halocksmith' */
  table?: string | undefined
}

export interface MysqlSettings {
  /** Returns the pool whose settings the store copies. It is a function, so that the settings do not show the password. */
  readonly getPool: () => Pool
  readonly address: string
  readonly database: string
  /** With its database, and quoted for SQL. */
  readonly table: string
  readonly prefix: string
}

const MISSING_DRIVER =
  'the MySQL store requires the "mysql2" package. Run "npm install mysql2". Bundles do not include it: in a bundle, pass a mysql2 pool as client instead of url'

/** @throws LockOptionError if an option is unknown or invalid */
export function resolveMysqlOptions(source: CommonStoreOptions, options: MysqlOptions = {}, prefix: string): MysqlSettings {
  checkObject('mysql', options)
  rejectUnknownOptions(options, new Set(['table']), 'mysql')
  const { table = 'halocksmith' } = options
  if (typeof table !== 'string' || !/^([\p{L}\d_-]{1,64}\.)?[\p{L}\d_-]{1,64}$/u.test(table)) {
    throw new LockOptionError('mysql.table', table, 'must be table or database.table, each with at most 64 letters, digits, _ or -')
  }
  checkNamespace('mysql.table', table, source)

  const { url, client } = source
  const pool = url === undefined ? getCorePool(client) : undefined
  const config = pool?.config.connectionConfig ?? parseMysqlUrl(toUrlText(url) as string)
  const [name = '', database = config.database] = table.split('.').reverse()
  if (!database) throw new LockOptionError(pool ? 'client' : 'url', REDACTED, 'must name a database, unless mysql.table is database.table')
  return {
    getPool: () => pool ?? createPool(config),
    address: config.socketPath ?? `${config.host}:${config.port}`,
    database,
    table: [database, name].map((part) => `\`${part.replaceAll('`', '``')}\``).join('.'),
    prefix,
  }
}

/** A pool opens no connection until it is asked for one. */
function createPool(config: ConnectionConfig): Pool {
  const { loaded, error } = optionalRequire<{ createPool(config: object): Pool }>('mysql2')
  if (loaded === undefined) throw createLoadFailure('mysql2', MISSING_DRIVER, error)
  try {
    return loaded.createPool(config)
  } catch (cause) {
    const { message } = cause as Error
    // mysql2 repeats an `ssl` that is not valid JSON, with its key and its passphrase.
    const repeatsJson = message.includes('{')
    if (repeatsJson) throw new StoreFailure('refused', 'mysql2 rejected a parameter of the URL that is not valid JSON')
    throw new StoreFailure('refused', `mysql2 rejected a parameter of the URL: ${message}`, cause)
  }
}
