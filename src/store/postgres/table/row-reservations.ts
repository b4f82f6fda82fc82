/**
 * Stores a reservation (see `../../engine/optimistic/contention.ts`) as the last member of the JSON in the column `state`:
 * `"reserved":[untilMs,yieldsBeforeMs,owner]`. The next write of the state drops it.
 */

import { RESERVATION_HORIZON_MS } from '../../engine/optimistic/contention.js'
import { COMMIT_DURABLY, SERVER_TIME_SQL as NOW } from './row-writes.js'

/** Occurs nowhere else, because JSON escapes the quotes in user-supplied strings. */
const MARKER = ',"reserved":['

/** Returns the first line of a document without its reservation, and when that ends: 0 if there is none. */
export function splitReservation(stored: string | null | undefined): [state: string | undefined, untilMs: number] {
  const [state, reservation] = stored?.split(MARKER) ?? []
  return reservation === undefined ? [state, 0] : [`${state}}`, Number.parseInt(reservation, 10)]
}

/**
 * Reserves rows, and returns them like the read statement. If a reservation is refused, the row has only its name.
 *
 * - The version increases by one, which fails writes that are based on an earlier read. `ends_ms` fails grants without a read.
 * - The commit is durable. Otherwise, another state could get the same version after a crash.
 * - Rows are locked in the same order as by a write.
 * - The time is taken after waiting for those locks. A time before that of a returned state would look like a clock that was set back,
 *   and shorten its leases.
 */
export function buildReserveSql(table: string, isUnchanged: string, checkKeys: string): string {
  const [untilMs, yieldsBeforeMs, owner] = [1, 2, 3].map(
    (position) => `nullif(split_part(split_part(split_part(state, '${MARKER}', 2), ']', 1), ',', ${position}), '')::bigint`,
  )
  const isOwn = `g.owner = ${owner}`
  const mustYield = `"rankMs" < ${yieldsBeforeMs}`
  const isOutOfDate = `${untilMs} - ${NOW} NOT BETWEEN 0 AND ${RESERVATION_HORIZON_MS}`
  // Whether the stored reservation may be replaced. NULL if the row has none.
  const mayReplace = `${isOwn} OR ${mustYield} OR ${isOutOfDate}`
  return `WITH given AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json)
      AS g (name text, "holdersOnly" boolean, owner bigint, "rankMs" bigint, "yieldsBeforeMs" bigint, "durationMs" int)
    WHERE ${isUnchanged} ORDER BY name),
  won AS MATERIALIZED (
    SELECT g.*, ${NOW}::bigint + "durationMs" AS until_ms FROM given AS g,
      LATERAL (SELECT FROM ${table} WHERE name = g.name AND part = 0 AND (${mayReplace}) IS NOT FALSE FOR NO KEY UPDATE) AS s),
  put AS (
    UPDATE ${table} AS t SET number = number + 1, ends_ms = greatest(ends_ms, until_ms),
      state = split_part(left(state, -1), '${MARKER}', 1) || '${MARKER}' || concat_ws(',', until_ms, "yieldsBeforeMs", won.owner) || ']}'
    FROM won WHERE t.name = ANY (ARRAY(SELECT name FROM won)) AND t.name = won.name AND part = 0
    RETURNING t.name, number, state, CASE WHEN NOT "holdersOnly" THEN queue END AS queue)
  SELECT NULL AS name, ${NOW}::text AS number, count(*)::text AS state, ${COMMIT_DURABLY} AS queue, NULL AS checked FROM put UNION ALL
  SELECT g.name, number::text, state, queue, CASE WHEN queue IS NOT NULL THEN ${checkKeys} END
  FROM given AS g LEFT JOIN put ON put.name = g.name WHERE EXISTS (SELECT FROM ${table} WHERE name = g.name AND part = 0 OFFSET 0)`
}
