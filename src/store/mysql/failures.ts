/** Translates the errors of MySQL, MariaDB and mysql2 by their codes: decides whether to retry, and says how to fix the cause. */

import { StoreFailure, type StoreFailureKind } from '../store.js'

export const NO_SUCH_TABLE = '1146'
export const READ_ONLY = '1290'
/** A deadlock or failed certification, a lock wait timeout, `NOWAIT`, and MariaDB's snapshot conflict. The statement had no effect. */
const CONFLICTS = ['1213', '1205', '3572', '1020']

interface ErrorClass {
  /** Error numbers of the server, or codes of the driver. */
  readonly codes: readonly string[]
  readonly kind: StoreFailureKind
  readonly text?: string
  readonly needsSetup?: true
}

const ERROR_CLASSES: readonly ErrorClass[] = [
  // Also a shutdown, a killed, aborted or timed-out session or statement, and a Galera node that is not ready.
  {
    codes: [...CONFLICTS, '1053', '1152', '1158', '1159', '1160', '1161', '1317', '1927', '1969', '3024', '3169', '4031', '1047'],
    kind: 'unreachable',
  },
  { codes: [READ_ONLY, '1792', '1836'], kind: 'unreachable', text: 'the server is read-only. If it is a replica, connect to the primary' },
  {
    codes: ['1040', '1203', '1226'],
    kind: 'unreachable',
    text: 'a connection limit was reached. Check max_connections and the limits of the user',
  },
  {
    codes: ['1021', '1037', '1041', '1114', '1135', '1180'],
    kind: 'unreachable',
    text: 'the server failed. Check its disk, its memory and its log',
  },
  { codes: ['1045', '1130', '1698'], kind: 'refused', text: 'authentication failed. Check the user name, its host and the password' },
  { codes: ['1049'], kind: 'refused', text: 'the database does not exist. Create it, or correct its name' },
  { codes: ['1044', '1142', '1143'], kind: 'refused', needsSetup: true, text: 'the user lacks the required privileges' },
  {
    codes: ['1054', '1176', '1364'],
    kind: 'refused',
    text: 'the table may belong to another application. Set mysql.table to another name',
  },
  { codes: ['1153', 'ER_NET_PACKET_TOO_LARGE'], kind: 'refused', text: "the lock's data is too large. Increase max_allowed_packet" },
  { codes: ['3159'], kind: 'refused', text: 'the server requires TLS. Add ssl-mode=VERIFY_IDENTITY to the URL' },
  {
    codes: ['HANDSHAKE_NO_SSL_SUPPORT', 'HANDSHAKE_SSL_ERROR'],
    kind: 'refused',
    text: 'the TLS handshake failed. Check ssl-mode and the certificates',
  },
  {
    codes: ['AUTH_SWITCH_PLUGIN_ERROR', 'PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED', 'MYSQL_CLEAR_PASSWORD_NOT_ENABLED', 'EACCES'],
    kind: 'refused',
    text: 'the driver could not log in',
  },
]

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

/** @param hasLoggedIn the settings have worked before. The driver has one code for a rejected certificate and a TLS handshake that was cut */
export function translateMysqlError(error: unknown, label: string, table: string, hasLoggedIn: boolean): StoreFailure {
  if (error instanceof StoreFailure) return error
  const { errno = 0, code = '', message } = Object(error) as { errno?: number; code?: string | number; message?: string }
  // For an error packet without a statement, the driver puts the number in `code`.
  const replyCode = errno > 0 ? `${errno}` : typeof code === 'number' ? `${code}` : ''
  const fallback: ErrorClass = { codes: [], kind: replyCode === '' ? 'unreachable' : 'refused' }
  const { kind, text, needsSetup } = ERROR_CLASSES.find(({ codes }) => codes.includes(replyCode || `${code}`)) ?? fallback
  const reason = text === undefined ? message || `${code}` : `${text} (${message})`
  const remedy = needsSetup ? `. ${describeSetup(table)}` : ''
  // The driver's error contains the statement, with the ids of the lock's holders.
  const cause = Object.assign(new Error(message), { code, errno })
  return new StoreFailure(
    hasLoggedIn && code === 'HANDSHAKE_SSL_ERROR' ? 'unreachable' : kind,
    `${label}: ${reason}${remedy}`,
    cause,
    replyCode,
  )
}

function describeSetup(table: string): string {
  return `Have an administrator run:\n${buildCreateSql(table)};\nGRANT SELECT, INSERT, UPDATE, DELETE ON ${table} TO <user>;\n`
}
