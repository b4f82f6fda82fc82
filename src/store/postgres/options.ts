/** Options of locks in PostgreSQL. */

import { checkObject, rejectUnknownOptions } from '../../checks.js'
import { LockOptionError } from '../../errors.js'
import type { PostgresDriver } from './driver-connection.js'
import { createDriverForClient, createDriverForUrl } from './drivers.js'
import { LockTable } from './lock-table.js'
import type { PostgresSettings } from './postgres-backend.js'
import { normalizePostgresUrl } from './url.js'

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
  return createDriverForClient(client) !== undefined
}

/** @throws LockOptionError an option is unknown or wrong */
export function resolvePostgresOptions(
  source: { readonly url?: unknown; readonly client?: unknown },
  options: PostgresOptions = {},
  prefix: string,
): PostgresSettings {
  checkObject('postgres', options)
  rejectUnknownOptions(options, NAMES, 'postgres')
  const { table = DEFAULT_TABLE, create = true, listenUrl } = options
  if (typeof create !== 'boolean') throw new LockOptionError('postgres.create', create, 'must be true or false')
  const driver =
    source.url === undefined
      ? (createDriverForClient(source.client) as PostgresDriver)
      : createDriverForUrl(normalizePostgresUrl('url', source.url))
  const listen =
    listenUrl === undefined
      ? undefined
      : createDriverForUrl(normalizePostgresUrl('postgres.listenUrl', listenUrl), 'listenUrl', source.client)
  return { driver, listenDriver: listen, table: new LockTable(checkTable(table)), create, prefix }
}

function checkTable(table: unknown): string {
  const isName = typeof table === 'string' && /^[^.\0]+(\.[^.\0]+)?$/.test(table)
  if (!isName) throw new LockOptionError('postgres.table', table, 'must be the name of a table, or schema.table')
  if (table.split('.').some((part) => Buffer.byteLength(part) > LONGEST_NAME_BYTES)) {
    throw new LockOptionError('postgres.table', table, `must have at most ${LONGEST_NAME_BYTES} bytes`)
  }
  return table
}
