/**
 * The statements that write the rows of lock names: one for any batch, and three small ones for the most frequent writes of a single name.
 * The server initializes every node of a plan for each execution, so a small statement takes a fraction of the time.
 */

import type { RowWrite } from '../../engine/optimistic/row-storage.js'
import type { PostgresRow, SqlParameters } from '../drivers/driver-connection.js'

/** The server's time, in milliseconds since the Unix epoch. Unlike `extract()`, `date_part()` avoids the slow type `numeric`. */
export const SERVER_TIME_SQL = "(date_part('epoch', clock_timestamp()) * 1000)"
const NOW = SERVER_TIME_SQL

export const CHANNEL_PREFIX = 'halocksmith_'

/** The channel name may contain the secret session, because PostgreSQL does not reveal other clients' channels. */
export function getChannelName(session: string): string {
  return CHANNEL_PREFIX + session
}

/** A sentinel for the `queue` column that leaves the stored value unchanged. */
const QUEUE_UNCHANGED = ''

/**
 * Every write evaluates this. It makes the commit wait until the primary and its synchronous standbys have flushed it, so that a grant or
 * release survives a crash or a failover. `synchronous_commit` values `off`, `local` and `remote_write` do not ensure that.
 */
export const COMMIT_DURABLY =
  "CASE WHEN current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN set_config('synchronous_commit', 'on', true) END"

const NO_KEYS: ReadonlySet<string> = new Set()

/** Parts of both grant statements. {@link encodeWrites} shows the order of the parameters. */
const IS_GRANT_IN_TIME = `${NOW} < $6::text::float8 AND $7::text::float8 <= ${NOW}`
const HAS_EXPIRED = 't.ends_ms < $7::text::float8'
const GRANT_ASSIGNMENTS = 'number = t.number + $2::text::bigint, state = $3::text, queue = $4::text, ends_ms = $5::text::float8'

export interface WriteResult {
  /** The server's time, if the statement returned it. */
  readonly nowMs: number | undefined
  /** Returned together with the time. */
  readonly stamp: string | undefined
  /** The new version of each row that was written. */
  readonly versions: ReadonlyMap<string, number>
  /** The names that were skipped because a transaction guards them. Not reported for a single write with {@link RowWrite.freeAtMs}. */
  readonly guarded: ReadonlySet<string>
}

export type WriteStatements = Readonly<Record<'batch' | 'grant' | 'regrant' | 'update', string>>

/**
 * @param isUnchanged a condition that raises an error if the table has to be checked again. It is evaluated before any row is written
 * @param stamp an expression that identifies the server and the table
 */
export function buildWriteStatements(table: string, isUnchanged: string, stamp: string): WriteStatements {
  return {
    batch: buildBatchSql(table, isUnchanged, stamp),
    grant: buildGrantSql(table, isUnchanged, stamp),
    regrant: buildRegrantSql(table, isUnchanged, stamp),
    update: buildUpdateSql(table, isUnchanged, stamp),
  }
}

/** Selects the statement for these writes, and encodes its parameters. @param versionStep the amount to add to each row version */
export function encodeWrites(writes: readonly RowWrite[], versionStep: number): [statement: keyof WriteStatements, SqlParameters] {
  const [write] = writes
  if (write !== undefined && writes.length === 1 && write.messages.length === 0) {
    const { key, expectedVersion, isNew, freeAtMs, expiresAtMs, writeDeadlineMs, newToken } = write
    const { state, queue = QUEUE_UNCHANGED } = write.document
    const common = [key, `${versionStep}`, state, queue, `${expiresAtMs}`, `${writeDeadlineMs}`]
    if (freeAtMs !== undefined) {
      const grant = [...common, `${freeAtMs}`, `${newToken}`]
      return isNew ? ['grant', [...grant, `${expectedVersion}`]] : ['regrant', grant]
    }
    if (newToken === undefined && !isNew) return ['update', [...common, `${expectedVersion}`]]
  }
  // The longest queue is a parameter of its own. Inside JSON, the client escapes it and the server parses it twice.
  const longest = writes.reduce((a, b) => (getQueueLength(b) > getQueueLength(a) ? b : a), write)
  const records = writes.map((one) => toRecord(one, one === longest && getQueueLength(one) > 0))
  return ['batch', [JSON.stringify(records), `${versionStep}`, longest?.document.queue ?? '']]
}

const getQueueLength = (write: RowWrite | undefined): number => write?.document.queue?.length ?? 0

/** @param row the statement's only row. The small statements return none if they had no effect */
export function decodeWriteResult([write]: readonly RowWrite[], row: PostgresRow | undefined): WriteResult {
  const { result, now, written, guarded } = row ?? {}
  if (result && write !== undefined) {
    const [version, time, stamp] = result.split(' ')
    return { nowMs: Number(time), stamp, versions: new Map<string, number>().set(write.key, Number(version)), guarded: NO_KEYS }
  }
  const [time, stamp] = now?.split(' ') ?? []
  const pairs: [string, string][] = JSON.parse(written ?? '[]')
  return {
    nowMs: time ? Number(time) : undefined,
    stamp,
    versions: new Map(pairs.map(([key, number]) => [key, Number(number)])),
    guarded: new Set(guarded ? JSON.parse(guarded) : undefined),
  }
}

/** A missing member is NULL for the server. JSON cannot represent Infinity as a number. */
function toRecord(write: RowWrite, isQueueSeparate: boolean): object {
  const { state, queue = QUEUE_UNCHANGED } = write.document
  const { expiresAtMs, writeDeadlineMs, messages } = write
  return {
    name: write.key,
    number: write.expectedVersion,
    state,
    queue: isQueueSeparate ? undefined : (queue ?? undefined),
    is_separate: isQueueSeparate || undefined,
    ends_ms: Number.isFinite(expiresAtMs) ? expiresAtMs : 'Infinity',
    until_ms: Number.isFinite(writeDeadlineMs) ? writeDeadlineMs : 'Infinity',
    is_new: write.isNew || undefined,
    free_ms: write.freeAtMs,
    token: write.newToken,
    messages: messages.length > 0 ? messages.map(({ session, payload }) => [getChannelName(session), payload]) : undefined,
  }
}

/**
 * Writes several rows and sends their notifications in one statement, so that no write commits without its notifications.
 *
 * - A name that a transaction guards is skipped and returned in `guarded`, so that it does not block the others.
 * - State rows are locked in the order of the database's collation, as in all versions, so that two processes cannot deadlock.
 * - The planner does not know the size of the batch, so the statement has no join that it could turn into a scan or a nested loop.
 *   `OFFSET 0` makes it look up each row by its key, and `IS TRUE` makes `IN` a hash lookup.
 */
function buildBatchSql(table: string, isUnchanged: string, stamp: string): string {
  const guardRow = `SELECT FROM ${table} WHERE name = g.name AND part = 1`
  const isInTime = `${NOW} < until_ms AND (free_ms IS NULL OR free_ms <= ${NOW})`
  const hasExpectedVersion = 's.number = g.number'
  const hasExpired = 's.ends_ms < free_ms'
  const isMissingAsExpected = 's.number IS NULL AND is_new'
  // Without a stored row, both comparisons are NULL.
  const isRowAsExpected = `coalesce(${hasExpectedVersion} OR ${hasExpired}, ${isMissingAsExpected})`
  const changesHolder = 'token IS NOT NULL'
  // Locks the guard row if it is free. A row that is skipped although it exists is locked by a transaction.
  const isGuardRowLocked = `NOT EXISTS (${guardRow} FOR UPDATE SKIP LOCKED) AND EXISTS (${guardRow} OFFSET 0)`

  // `g` is a given write, and `s` its stored row. `is_guarded` is NULL for a late or outdated write, which is neither applied nor reported.
  return `WITH given AS MATERIALIZED (
    SELECT g.name, coalesce(s.number, g.number) AS number, state, g.ends_ms, token, messages,
      CASE WHEN is_separate THEN $3::text ELSE queue END AS queue,
      CASE WHEN ${isInTime} AND ${isRowAsExpected}
        THEN ${changesHolder} AND ${isGuardRowLocked} END AS is_guarded
    FROM json_to_recordset($1::text::json)
      AS g (name text, number bigint, state text, queue text, is_separate boolean, ends_ms float8, until_ms float8,
        is_new boolean, free_ms float8, token bigint, messages json)
    LEFT JOIN LATERAL (SELECT number, ends_ms FROM ${table} WHERE name = g.name AND part = 0 OFFSET 0) AS s ON true),
  put AS (
    INSERT INTO ${table} AS t (name, part, number, state, queue, ends_ms)
    SELECT name, 0, number, state, queue, ends_ms
    FROM given
    WHERE is_guarded IS FALSE
    ORDER BY name
    ON CONFLICT (name, part) DO UPDATE SET ${buildAssignments('excluded.state', 'excluded.queue', 'excluded.ends_ms')}
    WHERE t.number = excluded.number
    RETURNING t.name, t.number),
  done AS MATERIALIZED (SELECT name, token, messages FROM given WHERE (name IN (SELECT name FROM put)) IS TRUE),
  tokens AS (
    INSERT INTO ${table} (name, part, number)
    SELECT name, 1, token
    FROM done
    WHERE token IS NOT NULL
    ON CONFLICT (name, part) DO UPDATE SET number = excluded.number)
  SELECT array_to_json(ARRAY(SELECT ARRAY[name, number::text] FROM put))::text AS written,
    array_to_json(ARRAY(SELECT name FROM given WHERE is_guarded))::text AS guarded,
    (SELECT count(pg_notify(m->>0, m->>1))::text FROM done, json_array_elements(messages) AS m) AS notified,
    concat_ws(' ', ${NOW}, ${stamp}) AS now, ${COMMIT_DURABLY} AS commits
  WHERE ${isUnchanged}`
}

/**
 * Grants one name if it is free and not guarded. The first expiry check keeps a failed attempt from locking any row, which would make its
 * commit wait for the disk. The second sees concurrent writes.
 */
function buildGrantSql(table: string, isUnchanged: string, stamp: string): string {
  const values = '$1::text, 0, $9::text::bigint, $3::text, $4::text, $5::text::float8'
  const isFree = `${HAS_EXPIRED} AND ${buildIsUnguardedSql(table)}`
  const isFreeOrMissing = `(SELECT ${isFree} FROM ${table} AS t WHERE name = $1::text AND part = 0) IS NOT FALSE`

  return `WITH put AS (
    INSERT INTO ${table} AS t (name, part, number, state, queue, ends_ms) SELECT ${values}
    WHERE ${isUnchanged} AND ${IS_GRANT_IN_TIME}
      AND ${isFreeOrMissing}
    ON CONFLICT (name, part) DO UPDATE SET ${GRANT_ASSIGNMENTS} WHERE ${HAS_EXPIRED}
    RETURNING t.number)
  INSERT INTO ${table} (name, part, number) SELECT $1::text, 1, $8::text::bigint FROM put
  ON CONFLICT (name, part) DO UPDATE SET number = excluded.number
  RETURNING ${buildResultSql('(SELECT number FROM put)', stamp)}`
}

/** Like {@link buildGrantSql}, for a name whose rows exist. `CASE` fixes the order of the checks. */
function buildRegrantSql(table: string, isUnchanged: string, stamp: string): string {
  return `WITH put AS (
    UPDATE ${table} AS t SET ${GRANT_ASSIGNMENTS} WHERE ${isUnchanged} AND name = $1::text AND part = 0
      AND CASE WHEN ${IS_GRANT_IN_TIME} AND ${HAS_EXPIRED} THEN ${buildIsUnguardedSql(table)} END
    RETURNING number)
  UPDATE ${table} SET number = $8::text::bigint WHERE name = $1::text AND part = 1 AND EXISTS (SELECT FROM put)
  RETURNING ${buildResultSql('(SELECT number FROM put)', stamp)}`
}

/** Locks the guard row, unless a transaction has. */
function buildIsUnguardedSql(table: string): string {
  return `EXISTS (SELECT FROM ${table} WHERE name = $1::text AND part = 1 FOR UPDATE SKIP LOCKED)`
}

/** Updates the state of one name whose lock does not change hands, as in a release or a renewal. */
function buildUpdateSql(table: string, isUnchanged: string, stamp: string): string {
  return `UPDATE ${table} AS t SET ${buildAssignments('$3::text', '$4::text', '$5::text::float8')}
  WHERE ${isUnchanged} AND name = $1::text AND part = 0 AND number = $7::text::bigint AND ${NOW} < $6::text::float8
  RETURNING ${buildResultSql('number', stamp)}`
}

/** The new version, the server's time and its stamp, separated by spaces. They share a column because the driver's time grows with each column. */
function buildResultSql(version: string, stamp: string): string {
  return `concat_ws(' ', ${version}, ${NOW}, ${stamp}, ${COMMIT_DURABLY}) AS result`
}

/** Returns the SET clause for the state row `t`. If the queue is unchanged, the writer does not know when its entries expire. */
function buildAssignments(state: string, queue: string, endsMs: string): string {
  return `number = t.number + $2::text::bigint, state = ${state},
    queue = CASE ${queue} WHEN '${QUEUE_UNCHANGED}' THEN t.queue ELSE ${queue} END,
    ends_ms = CASE ${queue} WHEN '${QUEUE_UNCHANGED}' THEN greatest(t.ends_ms, ${endsMs}) ELSE ${endsMs} END`
}
