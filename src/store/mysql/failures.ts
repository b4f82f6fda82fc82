/** Translates the errors of MySQL, MariaDB and mysql2 by their codes: decides whether to retry, and says how to fix the cause. */

import { createFailure, createTlsErrorClasses, type ErrorClass, findErrorClass } from '../failure-policy.js'
import { StoreFailure } from '../store.js'

export const NO_SUCH_TABLE = '1146'
export const READ_ONLY = '1290'
export const PACKET_TOO_LARGE = '1153'
export const ER_LOCK_WAIT_TIMEOUT = '1205'
/** Also a deadlock, a failed certification (Galera or Group Replication), `NOWAIT` and a snapshot conflict. The statement had no effect. */
const CONFLICTS = [ER_LOCK_WAIT_TIMEOUT, '1213', '3101', '3572', '1020']

interface MysqlErrorClass extends ErrorClass {
  readonly needsSetup?: true
  /** Settings that have logged in before are right, so the error is then an outage. */
  readonly isOutageAfterLogin?: true
}

const PERMANENT_ERRORS: readonly MysqlErrorClass[] = [
  { codes: [1045, 1130], text: 'authentication failed. Check the user name, its host and the password' },
  { codes: [1698], text: 'authentication failed. The user may have no password login, like root on a new server. See docs/mysql.md#login' },
  { codes: [1820, 1862, 3118, 3955, 4150, 4151], text: 'the account is locked, or its password has expired' },
  {
    codes: [1251, 1275, 1524, 'AUTH_SWITCH_PLUGIN_ERROR', 'MYSQL_CLEAR_PASSWORD_NOT_ENABLED', 'EACCES'],
    text: 'the driver could not log in',
  },
  {
    // The server asks for the whole password if it differs from the cached one, or if a restart has emptied the cache.
    codes: ['PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED'],
    isOutageAfterLogin: true,
    text: 'the password is wrong, or the server needs an encrypted login. Add ssl-mode=REQUIRED to the URL, or the ssl option to the pool. See docs/mysql.md#login',
  },
  { codes: [3159], text: 'the server requires TLS. Add ssl-mode=VERIFY_IDENTITY to the URL' },
  { codes: ['HANDSHAKE_NO_SSL_SUPPORT'], text: 'the TLS handshake failed. Enable TLS on the server, or check ssl-mode' },
  // The driver has one code for a rejected certificate and a handshake that was cut.
  { codes: ['HANDSHAKE_SSL_ERROR'], isOutageAfterLogin: true, text: 'the TLS handshake failed. Check ssl-mode and the certificates' },
  { codes: [1049], needsSetup: true, text: 'the database does not exist. Create it, or correct its name' },
  { codes: [1044, 1142, 1143, 1227, 1370], needsSetup: true, text: 'the user lacks the required privileges' },
  {
    // Other columns, types, keys or constraints, or a view.
    codes: [1048, 1054, 1176, 1264, 1265, 1267, 1288, 1292, 1356, 1364, 1366, 1406, 1451, 1452, 1471, 3140, 3144, 3819, 4025],
    text: 'the table has been altered, or may belong to another application. Set mysql.table to another name, or see docs/mysql.md#altered-tables',
  },
  { codes: [1071, 1709], text: 'the table requires MySQL 5.7 or MariaDB 10.2, and an innodb_page_size of at least 16 kB' },
  { codes: [1064, 1149, 1193, 1235, 1305], text: 'the server does not support a statement. See docs/mysql.md#versions' },
  // An invalid name, a missing engine, a trigger that fails, or an isolation level that the binary log cannot record.
  { codes: [NO_SUCH_TABLE, 1046, 1059, 1102, 1103, 1286, 1300, 1449, 1644, 1665, 3161] },
  { codes: [PACKET_TOO_LARGE, 1301, 'ER_NET_PACKET_TOO_LARGE'], text: "the lock's data is too large. Increase max_allowed_packet" },
  { codes: [1118, 1197], text: "the lock's data is too large" },
]

const ERROR_CLASSES: readonly MysqlErrorClass[] = [
  ...PERMANENT_ERRORS.map((errorClass) => ({ ...errorClass, isPermanent: true })),
  ...createTlsErrorClasses('ssl-mode and the certificates').map((errorClass) => ({ ...errorClass, isOutageAfterLogin: true as const })),
  {
    codes: [1205],
    text: 'the server is overloaded, or another session has locked a row or the table. For backups, see docs/mysql.md#backups',
  },
  { codes: [READ_ONLY, 1792, 1836], text: 'the server is read-only. If it is a replica, connect to the primary' },
  { codes: [1040, 1203], text: 'a connection limit was reached. Check max_connections and the limits of the user' },
  { codes: [1226], text: 'the user has reached a limit on connections, or on statements per hour. Raise it with ALTER USER' },
  { codes: [1021, 1037, 1041, 1114, 1135, 1180], text: 'the server failed. Check its disk, its memory and its log' },
]

export function isConnectionLimit(error: unknown): boolean {
  return error instanceof StoreFailure && ['1040', '1203', '1226'].includes(error.replyCode)
}

export function isPacketTooLarge(error: unknown): boolean {
  return error instanceof StoreFailure && error.replyCode === PACKET_TOO_LARGE
}

export function isConflict(error: unknown): boolean {
  return error instanceof StoreFailure && CONFLICTS.includes(error.replyCode)
}

/** Names are binary, because every collation treats some of them as equal. Times are integers, which no time zone affects. */
export function buildCreateSql(table: string): string {
  return `CREATE TABLE IF NOT EXISTS ${table} (
  name VARBINARY(3072) PRIMARY KEY, version BIGINT NOT NULL, value MEDIUMBLOB NOT NULL,
  held_until BIGINT NOT NULL, expires_at BIGINT NOT NULL, reserved_until BIGINT NOT NULL DEFAULT 0,
  reserved_by BIGINT NOT NULL DEFAULT 0, yields_before BIGINT NOT NULL DEFAULT 0, INDEX expiry (expires_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC`
}

/** @param hasLoggedIn the settings have worked before */
export function translateMysqlError(error: unknown, label: string, table: string, hasLoggedIn: boolean): StoreFailure {
  if (error instanceof StoreFailure) return error
  const { errno = 0, code = '', message } = Object(error) as { errno?: number; code?: string | number; message?: string }
  // For an error packet without a statement, the driver puts the number in `code`.
  const replyCode = errno > 0 ? `${errno}` : typeof code === 'number' ? `${code}` : ''
  const errorClass = findErrorClass(ERROR_CLASSES, replyCode || `${code}`)
  const remedy = errorClass?.needsSetup && describeSetup(table)
  // The driver's error contains the statement, with the ids of the lock's holders.
  const cause = Object.assign(new Error(message), { code, errno })
  const details = { label, message: message || `${code}`, cause, replyCode, remedy }
  return createFailure(hasLoggedIn && errorClass?.isOutageAfterLogin ? { ...errorClass, isPermanent: false } : errorClass, details)
}

function describeSetup(table: string): string {
  const database = table.slice(0, table.lastIndexOf('.'))
  return `Have an administrator run:\nCREATE DATABASE IF NOT EXISTS ${database};\n${buildCreateSql(table)};\nGRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO <user>;\n`
}
