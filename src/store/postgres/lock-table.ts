/** The table for locks, and the statements that read and change it. */

import { MARKER_SEARCH_LENGTH } from '../documents/backend.js'
import type { GuardRow } from '../store.js'
import type { PostgresRow } from './driver-connection.js'

/** The format of the table's content, which the table's comment names. */
export const TABLE_FORMAT = 1

/** The server's time, in milliseconds since 1970. */
const NOW = '(extract(epoch FROM clock_timestamp()) * 1000)::float8'
/** How long the rows of a name are kept after its last use. Until then they make `guard` refuse late writes. */
const KEPT_MS = 3_600_000

/** How many names are listed at a time. A driver reads all that has arrived in one go, and holds up the event loop meanwhile. */
export const LIST_PAGE_SIZE = 1_000

/** In place of a queue: leave the queue as it is. */
const KEPT = ''

/** The row that `guard()` locks, with a way to find out when its transaction has ended. */
export interface LockableRow extends GuardRow {
  /** Whether a transaction has locked the row. Absent: the store cannot tell. */
  readonly isLocked?: () => Promise<boolean>
}

/** A change of the state of a name. */
export interface RowWrite {
  readonly key: string
  /** The version that was changed. */
  readonly expectedVersion: number
  readonly state: string | null
  /** There was no row, so that one is created. A change of a row that was deleted since has no effect. */
  readonly isNew: boolean
  /** The waiters; undefined: as they are. */
  readonly queue: string | null | undefined
  readonly expiresAtMs: number
  readonly writeDeadlineMs: number
  readonly newToken: number | undefined
  /** To be sent if the change is made. */
  readonly messages: readonly (readonly [channel: string, text: string])[]
}

/**
 * Each name has two rows. Part 0 has its state, and a version: a change that was based on another version has no effect. Part 1 has the
 * token of the first holder since the name changed hands, and is written only then. A caller's transaction can lock it (see `guard`), and
 * nobody else is granted the name until the transaction has ended.
 */
export class LockTable {
  /** The table's name with its schema, quoted. */
  readonly qualifiedName: string
  /** Creates the table. */
  readonly createSql: string
  /** For an administrator: creates the table and its schema, and grants the rights to use it. */
  readonly createAndGrantSql: string
  readonly findSql: string
  readonly readSql: string
  readonly writeSql: string
  /** Returns a row if a transaction guards the name. Does not wait for that transaction. */
  readonly isGuardedSql: string
  /** Returns the server's time, and the state of one name if it is in use. */
  readonly listOneSql: string
  /** The same for the next {@link LIST_PAGE_SIZE} names with a prefix, and one more if there is one. */
  readonly listPageSql: string
  /** Returns how many pages the table has. */
  readonly pageCountSql: string

  /** @param name `table` or `schema.table` */
  constructor(name: string) {
    const [table = '', schema = 'public'] = name.split('.').reverse()
    this.qualifiedName = `${quoted(schema)}.${quoted(table)}`
    const { qualifiedName: path } = this
    this.createSql = `CREATE TABLE IF NOT EXISTS ${path} (
  name text COLLATE "C", part smallint, number bigint NOT NULL, state text, queue text, ends_ms float8, PRIMARY KEY (name, part)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE ${path} IS 'halocksmith, format ${TABLE_FORMAT}'`
    this.createAndGrantSql = `CREATE SCHEMA IF NOT EXISTS ${quoted(schema)};
${this.createSql};
GRANT USAGE ON SCHEMA ${quoted(schema)} TO role_that_locks;
GRANT SELECT, INSERT, UPDATE, DELETE ON ${path} TO role_that_locks`
    this.findSql = `SELECT to_regclass($1)::text AS found, obj_description(to_regclass($1), 'pg_class') AS comment`
    this.readSql = `SELECT NULL AS name, ${NOW}::text AS number, NULL AS state, NULL AS queue UNION ALL
      SELECT name, number::text, state, CASE WHEN g->>1 = 'all' THEN queue END FROM json_array_elements($1::text::json) AS g JOIN ${path} ON name = g->>0 AND part = 0`
    this.writeSql = writeSql(path)
    const guardRow = `SELECT name FROM ${path} WHERE part = 1 AND name = $1::text`
    this.isGuardedSql = `${guardRow} AND NOT EXISTS (${guardRow} FOR UPDATE SKIP LOCKED)`
    this.listOneSql = listSql(path, 'name = $1::text::json->>1')
    this.listPageSql = listSql(
      path,
      `name >= $1::text::json->>2 AND starts_with(name, $1::text::json->>1) ORDER BY name LIMIT ${LIST_PAGE_SIZE + 1}`,
    )
    this.pageCountSql = `SELECT pg_relation_size('${path.replaceAll("'", "''")}') / 8192 || '' AS pages`
  }

  /** Deletes old names in some pages of the table. An index by `ends_ms` would find them faster, but slow down every change. */
  buildPruneSql(fromPage: number, pages: number): string {
    const { qualifiedName: path } = this
    return `WITH gone AS (
      DELETE FROM ${path} WHERE ctid = ANY (ARRAY(SELECT ctid FROM ${path} WHERE ctid >= '(${fromPage},0)' AND ctid < '(${fromPage + pages},0)'
        AND part = 0 AND ends_ms < ${NOW} - ${KEPT_MS} FOR UPDATE SKIP LOCKED)) RETURNING name),
      hands AS (DELETE FROM ${path} WHERE part = 1 AND name IN (SELECT name FROM gone))
      SELECT count(*)::text AS count FROM gone`
  }

  /** The parameter of {@link writeSql}. @param step what to add to each version */
  encodeWriteParameter(changes: readonly RowWrite[], step: number): string {
    const rows = changes.map(
      ({
        key,
        expectedVersion: before,
        isNew,
        state: text,
        queue = KEPT,
        expiresAtMs: endsMs,
        writeDeadlineMs: rightUntilMs,
        newToken,
        messages,
      }) => {
        return [key, before, text, finite(endsMs), finite(rightUntilMs), newToken ?? null, messages, queue, isNew]
      },
    )
    return JSON.stringify([step, rows])
  }
}

function listSql(path: string, which: string): string {
  return `SELECT NULL AS name, ${NOW}::text AS state, NULL AS queue UNION ALL (
    SELECT name, state, queue FROM ${path} WHERE part = 0 AND ends_ms > ${NOW}
    AND (queue IS NOT NULL OR strpos(left(state, ${MARKER_SEARCH_LENGTH}), $1::text::json->>0) > 0) AND ${which})`
}

/**
 * Writes several changes with their messages in one statement, so that a change is never made without its messages.
 *
 * - A name that a transaction guards is left out and returned as `guarded`, so that it does not hold up the others.
 * - Rows are locked in the order of names, so that two processes never wait for each other.
 * - The commit waits until the primary and its synchronous standbys have flushed it, so that a grant survives a crash or a failover.
 *   `synchronous_commit` values `off`, `local` and `remote_write` do not ensure that. Only `remote_apply` is stronger than `on`.
 */
function writeSql(path: string): string {
  return `WITH given AS MATERIALIZED (
    SELECT g->>0 AS name, (g->>1)::bigint AS number, g->>2 AS state, (g->>3)::float8 AS ends_ms, (g->>4)::float8 AS until_ms, (g->>5)::bigint AS token, g->6 AS messages, g->>7 AS queue, (g->>8)::boolean AS is_new
    FROM jsonb_array_elements($1::text::jsonb->1) AS g),
  unguarded AS MATERIALIZED (
    SELECT t.name FROM ${path} AS t WHERE t.part = 1 AND t.name IN (SELECT name FROM given WHERE token IS NOT NULL) ORDER BY t.name FOR UPDATE SKIP LOCKED),
  guarded AS MATERIALIZED (
    SELECT t.name FROM ${path} AS t WHERE t.part = 1 AND t.name IN (SELECT name FROM given WHERE token IS NOT NULL) AND t.name NOT IN (SELECT name FROM unguarded)),
  put AS (
    INSERT INTO ${path} AS t (name, part, number, state, queue, ends_ms)
    SELECT name, 0, number, state, queue, ends_ms FROM given WHERE ${NOW} < until_ms AND name NOT IN (SELECT name FROM guarded)
      AND (is_new OR EXISTS (SELECT FROM ${path} AS s WHERE s.name = given.name AND s.part = 0)) ORDER BY name
    ON CONFLICT (name, part) DO UPDATE SET number = t.number + ($1::text::jsonb->>0)::bigint, state = excluded.state,
      queue = CASE excluded.queue WHEN '${KEPT}' THEN t.queue ELSE excluded.queue END,
      ends_ms = CASE excluded.queue WHEN '${KEPT}' THEN greatest(t.ends_ms, excluded.ends_ms) ELSE excluded.ends_ms END
    WHERE t.number = excluded.number
    RETURNING t.name),
  hands AS (
    INSERT INTO ${path} AS t (name, part, number) SELECT name, 1, token FROM given JOIN put USING (name) WHERE token IS NOT NULL ORDER BY name
    ON CONFLICT (name, part) DO UPDATE SET number = excluded.number)
  SELECT ${NOW}::text AS now, array_to_json(ARRAY(SELECT name FROM put))::text AS done, array_to_json(ARRAY(SELECT name FROM guarded))::text AS guarded,
    (SELECT count(pg_notify(m->>0, m->>1))::text FROM given JOIN put USING (name), jsonb_array_elements(messages) AS m) AS told,
    CASE WHEN current_setting('synchronous_commit') <> 'remote_apply' THEN set_config('synchronous_commit', 'on', true) END AS commits`
}

/** A column as text. Empty: it is NULL, or there is no row. */
export function getColumn(row: PostgresRow | undefined, column: string): string {
  return row?.[column] ?? ''
}

/** JSON has no Infinity. */
function finite(timeMs: number): number | 'Infinity' {
  return timeMs === Number.POSITIVE_INFINITY ? 'Infinity' : timeMs
}

function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}
