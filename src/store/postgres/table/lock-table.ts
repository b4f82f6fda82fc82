/** The SQL statements that read and write the PostgreSQL lock table. */

import { MARKER_SEARCH_LENGTH } from '../../engine/documents/backend.js'
import { groupOmittedRows, MAX_REPLY_BYTES } from '../../engine/optimistic/batch-sizes.js'
import type { PostgresRow } from '../drivers/driver-connection.js'
import { CHECK_KEYS_SQL } from './connection-keys.js'
import { quoteLiteral } from './quote.js'
import { buildReserveSql } from './row-reservations.js'
import { buildWriteStatements, SERVER_TIME_SQL as NOW, type WriteStatements } from './row-writes.js'
import { buildCreateAndGrantSql, qualify, type TableLocation } from './table-definition.js'
import { buildIsUnloggedSql } from './unlogged-table.js'

/** How long the rows of a lock name are retained after its last use. While they exist, `guard()` rejects writes from former holders. */
const RETENTION_MS = 3_600_000

/** Shorter than the store's timeout for a reply, so that a statement that waits for a lock does not cost its connection. */
export const LOCK_TIMEOUT = '4s'
/** Always true. The setting ends with the statement, and covers only row locks: the server locks the table before it evaluates this. */
const SET_LOCK_TIMEOUT_SQL = `(SELECT current_setting('lock_timeout') <> '0' OR set_config('lock_timeout', '${LOCK_TIMEOUT}', true) <> '')`

/** True on a primary. A standby may lack the latest grants, and fails as it does for a write, because it cannot assign a transaction ID. */
const REQUIRE_PRIMARY_SQL = 'CASE WHEN pg_is_in_recovery() THEN txid_current() > 0 ELSE true END'

/**
 * A text that differs between a database and its copies, whose rows can be identical. A copy on the same server has another name, and any
 * other server has another start time. The text does not depend on the session's settings.
 */
export const DATABASE_ID_SQL = `concat('database-', encode(convert_to(current_database(), 'UTF8'), 'hex'), '-',
  extract(epoch FROM pg_postmaster_start_time()))`
export const READ_DATABASE_ID_SQL = `SELECT ${DATABASE_ID_SQL} AS id WHERE ${REQUIRE_PRIMARY_SQL}`

/** The name of a WAL file begins with the timeline. */
const TIMELINE_SQL = "concat(system_identifier, '/', left(pg_walfile_name(pg_current_wal_lsn()), 8))"
const START_TIME_SQL = "(date_part('epoch', pg_postmaster_start_time()) * 1000)::bigint"

/** The server knows the size of a value without reading it. */
const ROW_BYTES_SQL = 'octet_length(state) + coalesce(octet_length(queue), 0)'
/** The share of a reply for each name in the first parameter. It is NULL for a single name, which has no limit. */
const SHARE_BYTES_SQL = `(SELECT ${MAX_REPLY_BYTES} / nullif(json_array_length($1::text::json), 1))`

/** How many names are listed per query. A driver parses all received rows at once, and blocks the event loop meanwhile. */
export const LIST_PAGE_SIZE = 1_000

/**
 * Each lock name has two rows. Part 0 holds the state and a version: a write that is based on another version has no effect. Part 1, the
 * guard row, holds the fencing token of the first holder since the lock last changed owners, and is written only then. A user's
 * transaction can lock the guard row (see `guard()`), which prevents the lock from being granted to others until the transaction ends.
 */
export class LockTable {
  /** The quoted, schema-qualified table name. */
  readonly qualifiedName: string
  /** For an administrator: creates the schema and the table, and grants the required privileges. */
  readonly createAndGrantSql: string
  /** Returns the server's time and stamp, and the state row of each name. `OFFSET 0` makes the planner look up each row by its key. */
  readonly readSql: string
  /** Also checks the waiters' connections. It is a separate statement because the server checks privileges even for calls that it skips. */
  readonly readAndCheckSql: string
  readonly reserveSql: string
  readonly reserveAndCheckSql: string
  readonly writeSql: WriteStatements
  /** Returns those of the names that a transaction guards. Does not wait for that transaction. */
  readonly isGuardedSql: string
  /** Returns the server's time, and the state of each name that is in use. The second parameter says whether a standby may reply. */
  readonly lookUpSql: string
  /** Returns the server's time and the next {@link LIST_PAGE_SIZE} names with a prefix, plus one more row if there is another page. */
  readonly listPageSql: string
  readonly pageCountSql: string
  /** Returns what `server-identity.ts` needs, apart from the timeline. */
  readonly describeSql: string
  /** Also returns the start time of the stamp. It is a separate statement because some hosts deny its functions. */
  readonly timelineSql: string

  /**
   * @param hasChangedSql a condition that is true once the table has to be selected and checked again. Reads and writes then fail as if the
   *   table had been dropped (SQLSTATE 42P01), and are repeated after a new set-up. The default is for a table that is not checked yet
   * @param isPooled the session has no settings of this store
   * @param hasStartTime the role may read the server's start time
   */
  constructor(location: TableLocation, hasChangedSql = 'true', isPooled = false, hasStartTime = false) {
    const qualifiedName = qualify(location)
    const isUnchanged = `(CASE WHEN ${hasChangedSql} THEN '"halocksmith: the lock table must be checked again"' END)::regclass IS NULL`
    const mayWrite = isPooled ? `${isUnchanged} AND ${SET_LOCK_TIMEOUT_SQL}` : isUnchanged
    const startTime = hasStartTime ? START_TIME_SQL : "''"
    // Another server has another start time, and a restored table another OID.
    const stamp = `concat(${startTime}, '/', ${quoteLiteral(qualifiedName)}::regclass::oid)`
    this.qualifiedName = qualifiedName
    this.createAndGrantSql = buildCreateAndGrantSql(location)
    this.readSql = buildReadSql(qualifiedName, isUnchanged, stamp, 'NULL')
    this.readAndCheckSql = buildReadSql(qualifiedName, isUnchanged, stamp, CHECK_KEYS_SQL)
    this.reserveSql = buildReserveSql(qualifiedName, mayWrite, 'NULL')
    this.reserveAndCheckSql = buildReserveSql(qualifiedName, mayWrite, CHECK_KEYS_SQL)
    this.writeSql = buildWriteStatements(qualifiedName, mayWrite, stamp)
    this.describeSql = `SELECT ${stamp} AS stamp, (${buildIsUnloggedSql(quoteLiteral(qualifiedName))})::text AS unlogged,
        (current_setting('fsync') = 'on')::text AS fsync, (current_setting('synchronous_standby_names') <> '')::text AS synchronous
      WHERE ${isUnchanged} AND ${REQUIRE_PRIMARY_SQL}`
    this.timelineSql = `SELECT ${TIMELINE_SQL} AS timeline, ${startTime}::text AS start FROM pg_control_system() WHERE ${REQUIRE_PRIMARY_SQL}`

    const guardRow = `SELECT name FROM ${qualifiedName} WHERE part = 1 AND name = g`
    this.isGuardedSql = `SELECT g AS name
      FROM json_array_elements_text($1::text::json) AS g
      WHERE ${isUnchanged}
        AND EXISTS (${guardRow} OFFSET 0)
        AND NOT EXISTS (${guardRow} FOR UPDATE SKIP LOCKED)`

    const timeRow = `SELECT NULL AS name, ${NOW}::text AS state, NULL AS queue, NULL AS omitted WHERE ${isUnchanged}`
    this.lookUpSql = `${timeRow}
        AND CASE WHEN $2::text = 'any' THEN true ELSE ${REQUIRE_PRIMARY_SQL} END
      UNION ALL
      SELECT name, ${buildDocumentSql(`bytes > ${SHARE_BYTES_SQL}`)}
      FROM json_array_elements($1::text::json) AS g,
        LATERAL (${buildListSql(qualifiedName, 'g->>1')} AND name = g->>0 OFFSET 0) AS s`

    const page = `${buildListSql(qualifiedName, '$1::text')}
        AND name >= $3::text
        AND starts_with(name, $2::text)
      ORDER BY name
      LIMIT ${LIST_PAGE_SIZE + 1}`
    this.listPageSql = `${timeRow}
      UNION ALL
      (SELECT name, ${buildDocumentSql(`earlier_bytes > ${MAX_REPLY_BYTES}`)}
      FROM (SELECT *, sum(bytes) OVER (ORDER BY name) - bytes AS earlier_bytes FROM (${page}) AS p) AS s
      ORDER BY name)`
    this.pageCountSql = `SELECT pg_relation_size(${quoteLiteral(qualifiedName)}) / 8192 || '' AS pages`
  }

  /**
   * Deletes expired names in a range of table pages. An index on `ends_ms` would find them faster, but slow down every write.
   *
   * A name is skipped if either of its rows is locked, because waiting would block the connection. `CASE` ensures that only the guard rows
   * of expired names are locked. Rows are deleted by name, because the partitions of a table use the same values of `ctid`.
   */
  buildPruneSql(fromPage: number, pages: number): string {
    const { qualifiedName } = this
    const guardRow = `SELECT FROM ${qualifiedName} WHERE name = s.name AND part = 1`
    const hasExpired = `part = 0 AND ends_ms < (SELECT ${NOW} - ${RETENTION_MS})`
    const isGuardRowFreeOrMissing = `EXISTS (${guardRow} FOR UPDATE SKIP LOCKED) OR NOT EXISTS (${guardRow} OFFSET 0)`
    const prunableNames = `SELECT name FROM ${qualifiedName} AS s
      WHERE ctid >= '(${fromPage},0)'
        AND ctid < '(${fromPage + pages},0)'
        AND CASE WHEN ${hasExpired} THEN ${isGuardRowFreeOrMissing} END
      FOR UPDATE SKIP LOCKED`

    return `WITH gone AS (
        DELETE FROM ${qualifiedName}
        WHERE part = 0 AND name = ANY (ARRAY(${prunableNames}))
        RETURNING name),
      guards AS (
        DELETE FROM ${qualifiedName}
        WHERE part = 1 AND name = ANY (ARRAY(SELECT name FROM gone)))
      SELECT count(*)::text AS count FROM gone`
  }
}

function buildReadSql(table: string, isUnchanged: string, stamp: string, checkKeys: string): string {
  const row = `SELECT name, number, state, CASE WHEN g->>1 = 'all' THEN queue END AS queue FROM ${table} WHERE name = g->>0 AND part = 0`
  return `SELECT NULL AS name, ${NOW}::text AS number, ${stamp} AS state, NULL AS queue, NULL AS omitted, NULL AS checked
    WHERE ${isUnchanged} AND ${REQUIRE_PRIMARY_SQL} UNION ALL
    SELECT name, number::text, ${buildDocumentSql(`bytes > ${SHARE_BYTES_SQL}`)}, CASE WHEN queue IS NOT NULL THEN ${checkKeys} END
    FROM json_array_elements($1::text::json) AS g, LATERAL (SELECT *, ${ROW_BYTES_SQL} AS bytes FROM (${row}) AS r OFFSET 0) AS s`
}

/** Returns the columns `state`, `queue` and `omitted`. A row that does not fit the reply has only the last, which is its size in bytes. */
function buildDocumentSql(omits: string): string {
  return `CASE WHEN ${omits} THEN NULL ELSE state END, CASE WHEN ${omits} THEN NULL ELSE queue END,
    CASE WHEN ${omits} THEN bytes::text END`
}

function buildListSql(table: string, marker: string): string {
  return `SELECT name, state, queue, ${ROW_BYTES_SQL} AS bytes FROM ${table} WHERE part = 0 AND ends_ms > ${NOW}
    AND (queue IS NOT NULL OR strpos(left(state, ${MARKER_SEARCH_LENGTH}), ${marker}) > 0)`
}

/** Whether a row lacks its document, because that did not fit the reply. */
export function isOmitted(row: PostgresRow): boolean {
  return getColumn(row, 'omitted') !== ''
}

/** Returns the requests whose rows were omitted, in groups that fit one reply each. */
export function groupOmittedRequests<Request extends { readonly key: string }>(
  requests: readonly Request[],
  rows: readonly PostgresRow[],
): Request[][] {
  const omitted = rows.filter(isOmitted).map((row) => ({ key: getColumn(row, 'name'), bytes: Number(row.omitted) }))
  return groupOmittedRows(omitted).map((keys) => requests.filter(({ key }) => keys.includes(key)))
}

/** Returns a column's value, or an empty string if the value is NULL or the row is missing. */
export function getColumn(row: PostgresRow | undefined, column: string): string {
  return row?.[column] ?? ''
}
