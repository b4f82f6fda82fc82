/** Finds an open transaction that keeps PostgreSQL from removing the old versions of lock rows. */

import type { DriverConnection } from '../../../../store/postgres/drivers/driver-connection.js'
import { getColumn } from '../../../../store/postgres/table/lock-table.js'
import { formatDuration } from '../../../args/duration.js'
import { type Finding, observation } from '../finding.js'

const MIN_AGE_MS = 300_000
/** A role sees the start times of only its own sessions. For the others, the number of later transactions stands in for the age. */
const MIN_LATER_TRANSACTIONS = 10_000

/**
 * A transaction that has written holds back the cleanup in all databases, and one that has only a snapshot in its own. Sessions without
 * a role are those of the server itself, such as autovacuum.
 */
const OLDEST_TRANSACTION_SQL = `SELECT pid::text, role, database, age_ms::text, later::text FROM (
    SELECT pid, usename::text AS role, datname::text AS database, greatest(age(backend_xid), age(backend_xmin)) AS later,
      round(extract(epoch FROM clock_timestamp() - xact_start) * 1000)::bigint AS age_ms
    FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND usename IS NOT NULL
      AND (backend_xid IS NOT NULL OR (backend_xmin IS NOT NULL AND datname = current_database()))
  ) AS open
  WHERE coalesce(open.age_ms >= ${MIN_AGE_MS}, open.later >= ${MIN_LATER_TRANSACTIONS})
  ORDER BY open.later DESC, open.age_ms DESC LIMIT 1`

export const OLD_TRANSACTION_RISK =
  'While a transaction is open, old row versions are not vacuumed, and frequently used locks become slower.'

export async function checkOldTransaction(connection: DriverConnection): Promise<Finding[]> {
  const [row] = await connection.query(OLDEST_TRANSACTION_SQL, '')
  if (row === undefined) return []

  const [pid, role, database, ageMs, later] = ['pid', 'role', 'database', 'age_ms', 'later'].map((column) => getColumn(row, column))
  const duration = ageMs === '' ? `during ${later} later transactions` : `for ${formatDuration(Number(ageMs))}`
  const what = `a transaction has been open ${duration}: server process ${pid}, role ${role}, database ${database}`
  const remedy = `Have its client commit or roll back. Only if it is abandoned, have an administrator run: SELECT pg_terminate_backend(${pid})`
  return [observation(what, OLD_TRANSACTION_RISK, remedy)]
}
