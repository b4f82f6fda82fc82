/** Translates the errors of MySQL, MariaDB and mysql2 by their codes: decides whether to retry, and says how to fix the cause. */

import { createFailure, createTlsErrorClasses, type ErrorClass, findErrorClass } from '../failure-policy.js'
import { StoreFailure } from '../store.js'

export const NO_SUCH_TABLE = '1146'
export const READ_ONLY = '1290'
export const PACKET_TOO_LARGE = '1153'
export const ER_LOCK_WAIT_TIMEOUT = '1205'
const ER_CON_COUNT_ERROR = '1040'
const ER_TOO_MANY_USER_CONNECTIONS = '1203'
const ER_USER_LIMIT_REACHED = '1226'

/** The statement conflicted with another transaction, and had no effect. */
const CONFLICTS = [
  ER_LOCK_WAIT_TIMEOUT,
  '1213', // ER_LOCK_DEADLOCK, also for a failed certification in Galera
  '3101', // ER_TRANSACTION_ROLLBACK_DURING_COMMIT: a failed certification in Group Replication
  '3572', // ER_LOCK_NOWAIT
  '1020', // ER_CHECKREAD: a snapshot conflict
]

interface MysqlErrorClass extends ErrorClass {
  readonly needsSetup?: true
  /** Settings that have logged in before are right, so the error is then an outage. */
  readonly isOutageAfterLogin?: true
}

const PERMANENT_ERRORS: readonly MysqlErrorClass[] = [
  {
    codes: [
      1045, // ER_ACCESS_DENIED_ERROR
      1130, // ER_HOST_NOT_PRIVILEGED
    ],
    text: 'authentication failed. Check the user name, its host and the password',
  },
  {
    codes: [1698], // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
    text: 'authentication failed. The user may have no password login, like root on a new server. See docs/mysql.md#login',
  },
  {
    codes: [
      1820, // ER_MUST_CHANGE_PASSWORD
      1862, // ER_MUST_CHANGE_PASSWORD_LOGIN
      3118, // ER_ACCOUNT_HAS_BEEN_LOCKED
      3955, // ER_USER_ACCESS_DENIED_FOR_USER_ACCOUNT_BLOCKED_BY_PASSWORD_LOCK
      4150, // ER_USER_IS_BLOCKED (MariaDB)
      4151, // ER_ACCOUNT_HAS_BEEN_LOCKED (MariaDB)
    ],
    text: 'the account is locked, or its password has expired',
  },
  {
    codes: [
      1251, // ER_NOT_SUPPORTED_AUTH_MODE
      1275, // ER_SERVER_IS_IN_SECURE_AUTH_MODE
      1524, // ER_PLUGIN_IS_NOT_LOADED
      'AUTH_SWITCH_PLUGIN_ERROR',
      'MYSQL_CLEAR_PASSWORD_NOT_ENABLED',
      'EACCES',
    ],
    text: 'the driver could not log in',
  },
  {
    // The server asks for the whole password if it differs from the cached one, or if a restart has emptied the cache.
    codes: ['PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED'],
    isOutageAfterLogin: true,
    text: 'the password is wrong, or the server needs an encrypted login. Add ssl-mode=REQUIRED to the URL, or the ssl option to the pool. See docs/mysql.md#login',
  },
  {
    codes: [3159], // ER_SECURE_TRANSPORT_REQUIRED
    text: 'the server requires TLS. Add ssl-mode=VERIFY_IDENTITY to the URL',
  },
  { codes: ['HANDSHAKE_NO_SSL_SUPPORT'], text: 'the TLS handshake failed. Enable TLS on the server, or check ssl-mode' },
  // The driver has one code for a rejected certificate and a handshake that was cut.
  { codes: ['HANDSHAKE_SSL_ERROR'], isOutageAfterLogin: true, text: 'the TLS handshake failed. Check ssl-mode and the certificates' },
  {
    codes: [1049], // ER_BAD_DB_ERROR
    needsSetup: true,
    text: 'the database does not exist. Create it, or correct its name',
  },
  {
    codes: [
      1044, // ER_DBACCESS_DENIED_ERROR
      1142, // ER_TABLEACCESS_DENIED_ERROR
      1143, // ER_COLUMNACCESS_DENIED_ERROR
      1227, // ER_SPECIFIC_ACCESS_DENIED_ERROR
      1370, // ER_PROCACCESS_DENIED_ERROR
    ],
    needsSetup: true,
    text: 'the user lacks the required privileges',
  },
  {
    // Other columns, types, keys or constraints, or a view.
    codes: [
      1048, // ER_BAD_NULL_ERROR
      1054, // ER_BAD_FIELD_ERROR
      1176, // ER_KEY_DOES_NOT_EXITS
      1264, // ER_WARN_DATA_OUT_OF_RANGE
      1265, // WARN_DATA_TRUNCATED
      1267, // ER_CANT_AGGREGATE_2COLLATIONS
      1288, // ER_NON_UPDATABLE_TABLE
      1292, // ER_TRUNCATED_WRONG_VALUE
      1356, // ER_VIEW_INVALID
      1364, // ER_NO_DEFAULT_FOR_FIELD
      1366, // ER_TRUNCATED_WRONG_VALUE_FOR_FIELD
      1406, // ER_DATA_TOO_LONG
      1451, // ER_ROW_IS_REFERENCED_2
      1452, // ER_NO_REFERENCED_ROW_2
      1471, // ER_NON_INSERTABLE_TABLE
      3140, // ER_INVALID_JSON_TEXT
      3144, // ER_INVALID_JSON_CHARSET
      3819, // ER_CHECK_CONSTRAINT_VIOLATED
      4025, // ER_CONSTRAINT_FAILED (MariaDB)
    ],
    text: 'the table has been altered, or may belong to another application. Set mysql.table to another name, or see docs/mysql.md#altered-tables',
  },
  {
    codes: [
      1071, // ER_TOO_LONG_KEY
      1709, // ER_INDEX_COLUMN_TOO_LONG
    ],
    text: 'the table requires MySQL 5.7 or MariaDB 10.2, and an innodb_page_size of at least 16 kB',
  },
  {
    codes: [
      1064, // ER_PARSE_ERROR
      1149, // ER_SYNTAX_ERROR
      1193, // ER_UNKNOWN_SYSTEM_VARIABLE
      1235, // ER_NOT_SUPPORTED_YET
      1305, // ER_SP_DOES_NOT_EXIST
    ],
    text: 'the server does not support a statement. See docs/mysql.md#versions',
  },
  // An invalid name, a missing engine, a trigger that fails, or an isolation level that the binary log cannot record.
  {
    codes: [
      NO_SUCH_TABLE,
      1046, // ER_NO_DB_ERROR
      1059, // ER_TOO_LONG_IDENT
      1102, // ER_WRONG_DB_NAME
      1103, // ER_WRONG_TABLE_NAME
      1286, // ER_UNKNOWN_STORAGE_ENGINE
      1300, // ER_INVALID_CHARACTER_STRING
      1449, // ER_NO_SUCH_USER
      1644, // ER_SIGNAL_EXCEPTION
      1665, // ER_BINLOG_STMT_MODE_AND_ROW_ENGINE
      3161, // ER_DISABLED_STORAGE_ENGINE
    ],
  },
  {
    codes: [
      PACKET_TOO_LARGE,
      1301, // ER_WARN_ALLOWED_PACKET_OVERFLOWED
      'ER_NET_PACKET_TOO_LARGE',
    ],
    text: "the lock's data is too large. Increase max_allowed_packet",
  },
  {
    codes: [
      1118, // ER_TOO_BIG_ROWSIZE
      1197, // ER_TRANS_CACHE_FULL
    ],
    text: "the lock's data is too large",
  },
]

const ERROR_CLASSES: readonly MysqlErrorClass[] = [
  ...PERMANENT_ERRORS.map((errorClass) => ({ ...errorClass, isPermanent: true })),
  ...createTlsErrorClasses('ssl-mode and the certificates').map((errorClass) => ({ ...errorClass, isOutageAfterLogin: true as const })),
  {
    codes: [ER_LOCK_WAIT_TIMEOUT],
    text: 'the server is overloaded, or another session has locked a row or the table. For backups, see docs/mysql.md#backups',
  },
  {
    codes: [
      READ_ONLY,
      1792, // ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION
      1836, // ER_READ_ONLY_MODE
    ],
    text: 'the server is read-only. If it is a replica, connect to the primary',
  },
  {
    codes: [ER_CON_COUNT_ERROR, ER_TOO_MANY_USER_CONNECTIONS],
    text: 'a connection limit was reached. Check max_connections and the limits of the user',
  },
  {
    codes: [ER_USER_LIMIT_REACHED],
    text: 'the user has reached a limit on connections, or on statements per hour. Raise it with ALTER USER',
  },
  {
    codes: [
      1021, // ER_DISK_FULL
      1037, // ER_OUTOFMEMORY
      1041, // ER_OUT_OF_RESOURCES
      1114, // ER_RECORD_FILE_FULL
      1135, // ER_CANT_CREATE_THREAD
      1180, // ER_ERROR_DURING_COMMIT
    ],
    text: 'the server failed. Check its disk, its memory and its log',
  },
]

export function isConnectionLimit(error: unknown): boolean {
  return (
    error instanceof StoreFailure && [ER_CON_COUNT_ERROR, ER_TOO_MANY_USER_CONNECTIONS, ER_USER_LIMIT_REACHED].includes(error.replyCode)
  )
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
  const replyCode = getReplyCode(errno, code)
  const errorClass = findErrorClass(ERROR_CLASSES, replyCode || `${code}`)
  const remedy = errorClass?.needsSetup && describeSetup(table)
  // The driver's error contains the statement, with the secret ids of the lock's holders, so the cause is a copy without it.
  const cause = Object.assign(new Error(message), { code, errno })
  const details = { label, message: message || `${code}`, cause, replyCode, remedy }
  return createFailure(hasLoggedIn && errorClass?.isOutageAfterLogin ? { ...errorClass, isPermanent: false } : errorClass, details)
}

/** Returns the server's error number, or an empty string if the error is not from the server. */
function getReplyCode(errno: number, code: string | number): string {
  if (errno > 0) return `${errno}`
  // For an error packet without a statement, the driver puts the number in `code`.
  return typeof code === 'number' ? `${code}` : ''
}

function describeSetup(table: string): string {
  const database = table.slice(0, table.lastIndexOf('.'))
  return `Have an administrator run:\nCREATE DATABASE IF NOT EXISTS ${database};\n${buildCreateSql(table)};\nGRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO <user>;\n`
}
