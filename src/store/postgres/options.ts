/** Options of locks in PostgreSQL. */

import { checkObject, refuseUnknown } from '../../checks.js'
import { LockOptionError } from '../../errors.js'
import { addressOf } from './address.js'
import { driverFor, driverOf } from './drivers.js'
import type { PostgresSettings } from './postgres-engine.js'
import type { Driver } from './session.js'
import { Table } from './table.js'

/** How locks are kept in PostgreSQL. */
export interface PostgresOptions {
  /** The table for locks, with its schema if that is not `public`: `app.locks`. Default `halocksmith`. */
  table?: string | undefined
  /** Whether to create the table if it is missing. Default true. */
  create?: boolean | undefined
  /**
   * An address of the server itself, if the locksmith's `url` or `client` leads to a pooler: many poolers do not deliver messages, by which
   * waiters are woken. Default: the same server as for locks.
   */
  listenUrl?: string | undefined
}

const NAMES = new Set(['table', 'create', 'listenUrl'])
const DEFAULT_TABLE = 'halocksmith'
/** PostgreSQL truncates longer names. */
const LONGEST_NAME_BYTES = 63

/** Whether it is a client of `pg` or postgres.js. */
export function isPostgresClient(client: unknown): boolean {
  return driverOf(client) !== undefined
}

/** @throws LockOptionError an option is unknown or wrong */
export function resolvePostgres(
  source: { readonly url?: unknown; readonly client?: unknown },
  options: PostgresOptions = {},
  prefix: string,
): PostgresSettings {
  checkObject('postgres', options)
  refuseUnknown(options, NAMES, 'postgres')
  const { table = DEFAULT_TABLE, create = true, listenUrl } = options
  if (typeof create !== 'boolean') throw new LockOptionError('postgres.create', create, 'must be true or false')
  const driver = source.url === undefined ? (driverOf(source.client) as Driver) : driverFor(addressOf('url', source.url))
  const listen = listenUrl === undefined ? undefined : driverFor(addressOf('postgres.listenUrl', listenUrl), 'listenUrl', source.client)
  return { driver, listen, table: new Table(checkTable(table)), create, prefix }
}

function checkTable(table: unknown): string {
  const isName = typeof table === 'string' && /^[^.\0]+(\.[^.\0]+)?$/.test(table)
  if (!isName) throw new LockOptionError('postgres.table', table, 'must be the name of a table, or schema.table')
  if (table.split('.').some((part) => Buffer.byteLength(part) > LONGEST_NAME_BYTES)) {
    throw new LockOptionError('postgres.table', table, `must have at most ${LONGEST_NAME_BYTES} bytes`)
  }
  return table
}
