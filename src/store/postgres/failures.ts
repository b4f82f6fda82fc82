/** Translates PostgreSQL and connection errors into StoreFailures: decides whether to retry, and says how to fix the cause. */

import { StoreFailure, type StoreFailureKind } from '../store.js'
import type { LockTable } from './lock-table.js'

/** The SQLSTATE of a write on a read-only standby. */
const READ_ONLY = '25006'

/** Connection errors that a retry will not fix: TLS and certificate errors, and missing files. */
const PERMANENT_ERRORS = /SSL|TLS|certificate|self.signed|CERT|ENOENT.*open/i

/** Keyed by SQLSTATE, or by its two-character class. `unreachable` errors may be transient, so the request is retried. */
const CAUSES: Readonly<Record<string, readonly [StoreFailureKind, string]>> = {
  [READ_ONLY]: ['unreachable', 'the server is a read-only replica. Connect to the primary'],
  '28': ['refused', 'authentication failed. Check the user name, the password and pg_hba.conf'],
  '3D000': ['refused', 'the database does not exist. Create it, or correct its name'],
  '3F000': ['refused', 'the schema does not exist'],
  '42501': ['refused', 'the role lacks the required privileges'],
  '42P01': ['refused', 'the lock table does not exist'],
  '42704': ['refused', 'the server does not recognize a connection setting. Check the connection parameters'],
  '42': [
    'refused',
    'the lock table has an unexpected definition and may belong to another application. Set postgres.table to another name',
  ],
  '53300': ['unreachable', 'the server has no free connections. Increase max_connections, or use a connection pooler'],
  '57014': ['unreachable', 'the server canceled a statement. Check statement_timeout'],
}

/** Network error codes. A password function that fails with one of these may succeed on the next attempt. */
const NETWORK_ERRORS: ReadonlySet<unknown> = new Set([
  ...['ECONNREFUSED', 'ECONNRESET', 'EPIPE', 'ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH', 'ENOTFOUND', 'EAI_AGAIN'],
  ...['UND_ERR_CONNECT_TIMEOUT', 'UND_ERR_SOCKET'],
])

/** Wraps an error that the driver or a password function raised while connecting, such as a missing password. */
export function toLoginFailure(error: unknown, address: string): StoreFailure {
  const { code, cause, message = String(error) } = Object(error) as { code?: unknown; cause?: { code?: unknown }; message?: string }
  const kind = NETWORK_ERRORS.has(code) || NETWORK_ERRORS.has(cause?.code) ? 'unreachable' : 'refused'
  const remedy = 'Check the password or the function that returns it, and the TLS settings (sslmode, certificates)'
  return new StoreFailure(kind, `PostgreSQL at ${address}: the client failed to authenticate (${message}). ${remedy}`, error)
}

/** Whether the statement conflicted with another transaction (serialization failure or deadlock), so that a retry may succeed. */
export function isTransactionConflict(error: unknown): boolean {
  const { replyCode } = error as Partial<StoreFailure>
  return replyCode === '40001' || replyCode === '40P01'
}

/** @param address the server's address for the message, without credentials */
export function translatePostgresError(error: unknown, address: string, { qualifiedName, createAndGrantSql }: LockTable): StoreFailure {
  if (error instanceof StoreFailure) return error
  const { code = '', message = String(error) } = error as { code?: string; message?: string }
  if (PERMANENT_ERRORS.test(`${code} ${message}`)) {
    const remedy = 'Check sslmode and the certificates in the connection settings'
    return new StoreFailure('refused', `PostgreSQL at ${address}: ${message}. ${remedy}`, error, code)
  }
  const isSqlState = /^[0-9A-Z]{5}$/.test(code)
  const [kind, cause] = CAUSES[code] ?? (isSqlState ? CAUSES[code.slice(0, 2)] : undefined) ?? ['unreachable', '']
  const remedy = ['42P01', '42501', '3F000'].includes(code) ? `. Have the database owner run:\n${createAndGrantSql}\n` : ''
  const reason = cause === '' ? message : `${cause} (${message})`
  return new StoreFailure(kind, `PostgreSQL at ${address}, table ${qualifiedName}: ${reason}${remedy}`, error, code)
}
