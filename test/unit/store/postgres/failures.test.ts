import { expect, test } from 'vitest'
import {
  ERROR_CLASSES,
  isPoolerError,
  isTransactionConflict,
  isValueError,
  needsNewConnection,
  translatePostgresError,
} from '../../../../src/store/postgres/failures.js'
import { LockTable } from '../../../../src/store/postgres/table/lock-table.js'

/** Contains the text of errors of several classes, as the name of a database or a host can. */
const MESSAGE = 'concerts on tls.example: SSL certificate, ENOENT open, password, too many connections'

const translate = (code: string | undefined, message = MESSAGE) =>
  translatePostgresError(
    Object.assign(new Error(message), { code }),
    'host:5432',
    new LockTable({ schema: 'public', name: 'locks', createsSchema: false }),
  )

type Row = [code: string | undefined, kind: string, text: string, traits: string]

const ROWS: Row[] = [
  ['ECONNRESET', 'unreachable', '', 'connection'],
  ['EPIPE', 'unreachable', '', 'connection'],
  ['ERR_SSL_UNEXPECTED_EOF_WHILE_READING', 'unreachable', '', 'connection'],
  ['ERR_TLS_CERT_ALTNAME_INVALID', 'refused', 'Check sslmode', 'connection'],
  ['ERR_SSL_WRONG_VERSION_NUMBER', 'refused', 'Check sslmode', 'connection'],
  ['ERR_OSSL_X509_KEY_VALUES_MISMATCH', 'refused', 'matches its certificate', 'connection'],
  ['CERT_HAS_EXPIRED', 'refused', 'Check sslmode', 'connection'],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'refused', 'Check sslmode', 'connection'],
  ['SELF_SIGNED_CERT_IN_CHAIN', 'refused', 'Check sslmode', 'connection'],
  ['SSL_NOT_SUPPORTED', 'refused', 'does not use TLS', 'connection'],
  ['EACCES', 'refused', 'Check the permissions', 'connection'],
  ['08P01', 'unreachable', '', 'connection pooler'],
  ['XX000', 'unreachable', '', 'connection pooler'],
  ['3D000', 'refused', 'database does not exist', ''],
  ['57P04', 'refused', 'database does not exist', ''],
  ['08006', 'unreachable', '', 'connection'],
  ['57P01', 'unreachable', '', 'connection'],
  ['57P03', 'unreachable', '', 'connection'],
  ['26000', 'unreachable', '', 'connection'],
  ['25006', 'unreachable', 'the server is read-only. If it is a standby', 'connection'],
  ['40001', 'unreachable', '', 'conflict'],
  ['40P01', 'unreachable', '', 'conflict'],
  ['53300', 'unreachable', 'max_connections', ''],
  ['53100', 'unreachable', 'Check its disk', ''],
  ['58030', 'unreachable', 'Check its disk', ''],
  ['57014', 'unreachable', 'statement_timeout', ''],
  ['55P03', 'unreachable', 'lock_timeout', ''],
  ['55000', 'unreachable', '', ''],
  ['28P01', 'refused', 'pg_hba.conf', ''],
  ['22P05', 'refused', 'UTF8', 'value'],
  ['54000', 'refused', 'too long', 'value'],
  ['22023', 'refused', 'connection parameters', ''],
  ['42704', 'refused', 'connection parameters', ''],
  ['23514', 'refused', 'rejected a value', 'value'],
  ['3F000', 'refused', 'CREATE SCHEMA', 'connection'],
  ['42501', 'refused', 'GRANT', ''],
  ['42P01', 'refused', 'CREATE TABLE', 'connection'],
  ['42P05', 'refused', 'prepare: false', ''],
  ['42703', 'refused', 'postgres.table', ''],
  // Not in the table: errors of the server are permanent, and all others are transient.
  ['P0001', 'refused', 'Check its log', ''],
  ['EPERM', 'unreachable', '', 'connection'],
  ['ENOENT', 'unreachable', '', 'connection'],
  ['CONNECTION_CLOSED', 'unreachable', '', 'connection'],
  [undefined, 'unreachable', '', 'connection'],
]

test.each(ROWS)('%s is %s, whatever its message', (code, kind, text, traits) => {
  const failure = translate(code)
  expect(failure.kind).toBe(kind)
  expect(failure.message).toContain(MESSAGE)
  expect(failure.message).toContain(text || `"locks": ${MESSAGE}`)
  const checks = { connection: needsNewConnection, pooler: isPoolerError, conflict: isTransactionConflict, value: isValueError }
  const found = Object.entries(checks).flatMap(([name, check]) => (check(failure) ? [name] : []))
  expect(found.join(' ')).toBe(traits)
})

test('every error class is tested', () => {
  const getClass = (code = '') => ERROR_CLASSES.find(({ codes }) => codes.some((pattern) => code.startsWith(pattern.replace('*', ''))))
  const tested = new Set(ROWS.map(([code]) => getClass(code)))
  expect(ERROR_CLASSES.filter((errorClass) => !tested.has(errorClass))).toEqual([])
})

test('shows the code of an error that has no message', () => {
  expect(translate('ECONNREFUSED', '').message).toMatch(/: ECONNREFUSED$/)
})
