/** The `doctor` checks for the PostgreSQL store. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import type { DriverConnection, PostgresRow } from '../../../store/postgres/driver-connection.js'
import { getColumn } from '../../../store/postgres/lock-table.js'
import type { PostgresSettings } from '../../../store/postgres/postgres-backend.js'
import { wallMs } from '../../../util/time/native-timers.js'
import { type Finding, note, problem, unchecked, warning } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAbandonedLocks, checkAcquire } from './locks.js'
import { checkClockSkew } from './redis-settings.js'

const REMEDY = 'The message says what to do.'
const ACQUIRE_REMEDY =
  'The message says what to do. If there is no answer, look whether the replicas that the server waits for are connected.'
const PAGE = 'docs/postgres.md'
const SLOW_WAKEUP = warning(
  'whoever waits is not woken at once',
  'Whoever waits enters later.',
  'Look at the load of the server and of this machine.',
)
/** A pooler assigns whichever server connection is free, so two client connections may get different ones at first. */
const POOLER_PROBES = 5

const SETTINGS_SQL = `SELECT current_setting('server_version') AS version, current_database()::text AS database, pg_is_in_recovery()::text AS replica,
  current_setting('synchronous_standby_names') AS standbys`
const REPLICAS_SQL = `SELECT count(*)::text AS replicas FROM pg_stat_replication
  WHERE state IS DISTINCT FROM 'backup' AND application_name IS DISTINCT FROM 'pg_basebackup'
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active_pid IS NOT NULL)`
const PRIVILEGES_SQL = `SELECT coalesce(string_agg(one, ', '), '') AS missing, quote_ident(current_user) AS role FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS one
  WHERE NOT has_table_privilege(to_regclass($1)::oid, one)`

export async function checkPostgres(locksmith: Locksmith, config: PostgresSettings, options: LocksmithOptions): Promise<Finding[]> {
  const connections: DriverConnection[] = []
  try {
    const first = await tryConnect(config, connections)
    // Without a connection the acquire fails too, and its finding has the reason.
    if (first === undefined) return await checkAcquire(locksmith, REMEDY, PAGE)
    const [settings] = await first.query(SETTINGS_SQL, '')
    const { qualifiedName: table } = config.table
    const version = note(
      `PostgreSQL ${getColumn(settings, 'version')} keeps the locks, in the table ${table} of the database ${getColumn(settings, 'database')}`,
    )
    if (getColumn(settings, 'replica') === 'true') {
      return [
        version,
        problem('this server is a replica, which can only be read', 'No lock can be had here.', 'Give the address of the primary.'),
      ]
    }
    const serverFindings = [
      version,
      ...checkReplication(settings, await first.query(REPLICAS_SQL, '').catch(() => [])),
      ...(await checkClock(first).catch(reportSkipped('the server’s clock', 'Leases follow that clock.'))),
      ...(await checkPooler(first, await tryConnect(config, connections)).catch(
        reportSkipped('for a pooler', 'A pooler may drop notifications.'),
      )),
      ...(await checkPrivileges(first, table)),
    ]
    if (serverFindings.some(({ level }) => level === 'problem')) return serverFindings
    const acquireFindings = await checkAcquire(locksmith, ACQUIRE_REMEDY, PAGE)
    if (acquireFindings.some(({ level }) => level === 'problem')) return [...serverFindings, ...acquireFindings]
    const [acquireLatency, wakeupLatency] = (await measureLatency(locksmith, options, SLOW_WAKEUP)) as [Finding, Finding]
    // If notifications do not work, the acquire check has already warned about that.
    const latencies = acquireFindings.some(({ level }) => level === 'warning') ? [acquireLatency] : [acquireLatency, wakeupLatency]
    return [...serverFindings, ...acquireFindings, ...latencies, ...(await checkAbandonedLocks(locksmith))]
  } finally {
    for (const connection of connections) connection.close()
  }
}

/** Returns an error handler for an optional check, which may fail because the role cannot execute a function, for example. */
function reportSkipped(check: string, risk: string): (error: Error) => Finding[] {
  return ({ message }) => [unchecked(`${check}: ${message}`, risk, REMEDY)]
}

async function tryConnect({ driver }: PostgresSettings, connections: DriverConnection[]): Promise<DriverConnection | undefined> {
  try {
    const connection = await driver.connect({ onNotification: () => {}, onClosed: () => {} })
    connections.push(connection)
    return connection
  } catch {
    return undefined
  }
}

/** @param countRow the row with the number of replicas. It is missing if the role may not read the statistics. */
function checkReplication(settings: PostgresRow | undefined, [countRow]: readonly PostgresRow[]): Finding[] {
  const standbys = getColumn(settings, 'standbys')
  const replicas = getColumn(countRow, 'replicas')
  // `synchronous_commit` does not matter: lock statements override its weaker values.
  const isSynchronous = standbys !== ''
  const risk = 'After a failover the latest locks may be gone, and others enter while their holders go on.'
  if (countRow === undefined) {
    const remedy = 'Have an administrator run: GRANT SELECT ON pg_stat_replication, pg_replication_slots TO the role'
    return [
      unchecked(
        `whether it has replicas${isSynchronous ? `, and whether those are connected that it waits for: ${standbys}` : ''}`,
        risk,
        remedy,
      ),
    ]
  }
  if (replicas === '0' && !isSynchronous) return []
  if (replicas === '0') {
    const remedy = 'Start them, or take them out of synchronous_standby_names.'
    return [problem(`it waits for replicas, and none is connected: ${standbys}`, 'Each lock waits for them, and fails.', remedy)]
  }
  if (isSynchronous) return [note(`it has replicas, and waits for those in synchronous_standby_names: ${standbys}`)]
  const remedy = 'Set synchronous_standby_names, or protect your data with fencing.'
  return [warning('it has replicas, and does not wait for them', risk, remedy)]
}

async function checkClock(connection: DriverConnection): Promise<Finding[]> {
  const beforeMs = wallMs()
  const [row] = await connection.query('SELECT (extract(epoch FROM clock_timestamp()) * 1000)::text AS now', '')
  return checkClockSkew('the server', Number(getColumn(row, 'now')), beforeMs)
}

/** Detects a pooler by two client connections being served by the same backend process. */
async function checkPooler(first: DriverConnection, second: DriverConnection | undefined): Promise<Finding[]> {
  for (let i = 0; i < POOLER_PROBES && second !== undefined; i++) {
    if ((await getBackendPid(first)) !== (await getBackendPid(second))) continue
    return [note('a pooler stands in between, and shares connections between transactions')]
  }
  if (second !== undefined) return []
  return [
    unchecked(
      'whether a pooler stands in between: there was no second connection',
      'Locks need two.',
      'Look at max_connections, and at the limit of the role.',
    ),
  ]
}

async function getBackendPid(connection: DriverConnection): Promise<string> {
  const [row] = await connection.query('SELECT pg_backend_pid()::text AS pid', '')
  return getColumn(row, 'pid')
}

/** Reports nothing if the table does not exist yet: the test acquire then creates it, or reports why it cannot. */
async function checkPrivileges(connection: DriverConnection, table: string): Promise<Finding[]> {
  const result = await connection.query(PRIVILEGES_SQL, table).catch(({ message }: Error) => message)
  if (typeof result === 'string')
    return [unchecked(`the rights on the table: ${result}`, 'Locks may fail.', 'The message says what is missing.')]
  const [row] = result
  const [missing, role] = ['missing', 'role'].map((column) => getColumn(row, column))
  if (missing === '') return []
  const summary = `this role lacks rights on the table: ${missing}`
  const remedy = `Have its owner run: GRANT ${missing} ON ${table} TO ${role}`
  if (missing === 'DELETE') return [warning(summary, 'Names that nobody uses any more stay in the table.', remedy)]
  return [problem(summary, 'No lock can be had.', remedy)]
}
