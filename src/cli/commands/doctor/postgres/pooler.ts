/** Finds a connection pooler between `doctor` and the PostgreSQL server. Locks work through each kind, so the findings are notes. */

import { BACKEND_PID_SQL, type DriverConnection } from '../../../../store/postgres/drivers/driver-connection.js'
import { isStatementError } from '../../../../store/postgres/failures.js'
import { getColumn } from '../../../../store/postgres/table/lock-table.js'
import { type Finding, note, unchecked } from '../finding.js'

/** A pooler assigns whichever server connection is free, so two client connections may get different ones at first. */
const POOLER_PROBES = 5

const CRASHED_WAITER = 'a crashed waiter delays the next one by up to 5 s'
const TRANSACTION_POOLER = `connected through a pooler in transaction mode. Waiters poll unless postgres.listenUrl is set, and ${CRASHED_WAITER}`
const OTHER_POOLER = `connected through a pooler or proxy, so ${CRASHED_WAITER}`
const PGPOOL_LIMITS =
  'By default, it detaches a server that restarts, and locks are then unavailable until the server is attached again. See docs/postgres-hosting.md#pgpool-ii'

/** @param second another connection, or undefined if it could not be opened */
export async function checkPooler(first: DriverConnection, second: DriverConnection | undefined): Promise<Finding[]> {
  if (second === undefined) {
    const remedy = 'Check max_connections and the connection limit of the role.'
    return [unchecked('for a connection pooler: failed to open a second connection', 'Locking requires two connections.', remedy)]
  }
  if (await shareBackend(first, second)) return [note(TRANSACTION_POOLER)]

  const pgpoolVersion = await findPgpoolVersion(first)
  if (pgpoolVersion !== undefined) return [note(`connected through Pgpool-II ${pgpoolVersion}. ${PGPOOL_LIMITS}`)]
  return first.isDirect ? [] : [note(OTHER_POOLER)]
}

/** Whether two client connections are served by the same backend process. */
async function shareBackend(first: DriverConnection, second: DriverConnection): Promise<boolean> {
  for (let i = 0; i < POOLER_PROBES; i++) {
    if ((await getBackendPid(first)) === (await getBackendPid(second))) return true
  }
  return false
}

async function getBackendPid(connection: DriverConnection): Promise<string> {
  const [row] = await connection.query(BACKEND_PID_SQL, '')
  return getColumn(row, 'pid')
}

/** Pgpool-II answers this statement itself. A server rejects it, and the comment explains the entry in its log. */
async function findPgpoolVersion(connection: DriverConnection): Promise<string | undefined> {
  const [row] = await connection
    .query('SHOW pool_version -- halocksmith doctor looks for Pgpool-II. Without it, an error is expected', '')
    .catch((error) => (isStatementError(error) ? [] : Promise.reject(error)))
  // The version is followed by the name of the release.
  return row?.pool_version?.split(' ')[0]
}
