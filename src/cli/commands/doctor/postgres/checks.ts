/** The `doctor` checks for the PostgreSQL store. */

import type { Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import type { PostgresSettings } from '../../../../store/postgres/connection/store-connections.js'
import type { DriverConnection, PostgresRow } from '../../../../store/postgres/drivers/driver-connection.js'
import { getColumn } from '../../../../store/postgres/table/lock-table.js'
import { TWO_TABLES } from '../../../../store/postgres/table/table-setup.js'
import { isUnlogged, UNLOGGED_REMEDY } from '../../../../store/postgres/table/unlogged-table.js'
import { wallMs } from '../../../../util/time/native-timers.js'
import { type Finding, note, problem, unchecked, warning } from '../finding.js'
import { checkClockSkew, measureLatency } from '../latency.js'
import { checkAcquire, checkStuckLocks, collectWarnings } from '../locks.js'
import { createLossFinding, describeLoss, getGraceMs } from '../losses.js'
import { checkOldTransaction, OLD_TRANSACTION_RISK } from './old-transaction.js'
import { checkPooler } from './pooler.js'
import { checkOtherRoles, checkPrivileges } from './table.js'

const REMEDY = 'Fix the error above, then run doctor again.'
const ACQUIRE_REMEDY = `${REMEDY} If the server does not respond, check that its synchronous replicas are connected.`
const PAGE = 'docs/postgres.md'
const NOT_CONNECTED = unchecked("the server's settings: a connection failed", 'A crash or a failover may lose locks.', 'Run doctor again.')
const SLOW_WAKEUP = warning(
  'waiters are not notified promptly of a release',
  'Waiters acquire locks late.',
  'Check the load on the server and on this host.',
)

const SETTINGS_SQL = `SELECT current_setting('server_version') AS version, current_database()::text AS database, pg_is_in_recovery()::text AS replica,
  current_setting('synchronous_standby_names') AS standbys, current_setting('fsync') AS fsync, quote_ident(current_user) AS role`
const REPLICAS_SQL = `SELECT count(*)::text AS replicas FROM pg_stat_replication
  WHERE state IS DISTINCT FROM 'backup' AND application_name IS DISTINCT FROM 'pg_basebackup'
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active_pid IS NOT NULL)`

export async function checkPostgres(locksmith: Locksmith, config: PostgresSettings, options: LocksmithOptions): Promise<Finding[]> {
  const connections: DriverConnection[] = []
  try {
    const first = await tryConnect(config, connections)
    if (first === undefined) {
      // Usually the acquire fails too, and its finding has the reason.
      const acquired = await checkAcquire(locksmith, REMEDY, PAGE)
      return hasProblem(acquired) ? acquired : [NOT_CONNECTED, ...acquired]
    }
    const [settings] = await first.query(SETTINGS_SQL, '')
    const findings = await checkServer(first, settings, config, connections, getGraceMs(options))
    if (!hasProblem(findings)) findings.push(...(await checkLocking(locksmith, options)))
    // The test acquire may have created the table. If the catalog cannot be read, it has reported that.
    await config.table.locate(first).catch(() => undefined)
    const table = config.table.current.qualifiedName
    return [
      note(`the store is PostgreSQL ${getColumn(settings, 'version')}, table ${table} in database ${getColumn(settings, 'database')}`),
      ...findings,
      ...(await checkOtherRoles(first, table).catch(reportSkipped('who can access the lock table', 'Other roles may read it.'))),
    ]
  } finally {
    for (const connection of connections) connection.close()
  }
}

const hasProblem = (findings: readonly Finding[]): boolean => findings.some(({ level }) => level === 'problem')

async function checkServer(
  first: DriverConnection,
  settings: PostgresRow | undefined,
  config: PostgresSettings,
  connections: DriverConnection[],
  graceMs: number,
): Promise<Finding[]> {
  if (getColumn(settings, 'replica') === 'true') {
    return [problem('the server is a read-only replica', 'No lock can be acquired.', 'Connect to the primary instead.')]
  }
  return [
    ...checkDurability(settings, graceMs),
    ...checkReplication(settings, await first.query(REPLICAS_SQL, '').catch(() => []), graceMs),
    ...(await checkClock(first).catch(reportSkipped("the server's clock", 'Leases expire according to that clock.'))),
    ...(await checkPooler(first, await tryConnect(config, connections)).catch(
      reportSkipped('for a connection pooler', 'A pooler may drop notifications.'),
    )),
    ...(await checkOldTransaction(first).catch(reportSkipped('for old transactions', OLD_TRANSACTION_RISK))),
    ...(await checkTable(first, config, graceMs).catch(reportSkipped('privileges on the lock table', 'Lock requests may fail.'))),
  ]
}

async function checkTable(connection: DriverConnection, { table }: PostgresSettings, graceMs: number): Promise<Finding[]> {
  const tables = await table.locate(connection)
  const findings = await checkPrivileges(connection, table.current.qualifiedName)
  if (await isUnlogged(connection, table.current.qualifiedName)) {
    findings.push(createLossFinding('the lock table is unlogged', 'A crash or a failover', graceMs, UNLOGGED_REMEDY))
  }
  return tables.length > 1 ? [problem(TWO_TABLES.what, TWO_TABLES.risk, TWO_TABLES.remedy), ...findings] : findings
}

async function checkLocking(locksmith: Locksmith, options: LocksmithOptions): Promise<Finding[]> {
  const acquireFindings = await checkAcquire(locksmith, ACQUIRE_REMEDY, PAGE)
  if (hasProblem(acquireFindings)) return acquireFindings
  // Only a waiter finds out whether notifications work. Each instance warns if they do not.
  const warnings: Finding[] = []
  const stopCollecting = collectWarnings(warnings, PAGE)
  const latencies = await measureLatency(locksmith, options, SLOW_WAKEUP).finally(stopCollecting)
  const findings = [...warnings.slice(0, 1), ...acquireFindings]
  // After such a warning, the wake-up latency would only repeat it.
  const hasWarned = findings.some(({ level }) => level === 'warning')
  return [...findings, ...(hasWarned ? latencies.slice(0, 1) : latencies), ...(await checkStuckLocks(locksmith, options))]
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

function checkDurability(settings: PostgresRow | undefined, graceMs: number): Finding[] {
  if (getColumn(settings, 'fsync') !== 'off') return []
  return [createLossFinding('fsync is off', 'A restart', graceMs, 'Set fsync to on.')]
}

/** @param countRow the row with the number of replicas. It is missing if the role may not read the statistics. */
function checkReplication(settings: PostgresRow | undefined, [countRow]: readonly PostgresRow[], graceMs: number): Finding[] {
  const standbys = getColumn(settings, 'standbys')
  const replicas = getColumn(countRow, 'replicas')
  // `synchronous_commit` does not matter: lock statements override its weaker values.
  const isSynchronous = standbys !== ''
  if (countRow === undefined) {
    const remedy = `Have an administrator run: GRANT SELECT ON pg_stat_replication, pg_replication_slots TO ${getColumn(settings, 'role')}`
    const synchronous = isSynchronous ? `, or whether its synchronous replicas are connected: ${standbys}` : ''
    return [
      unchecked(`whether the server has replicas${synchronous}`, describeLoss('A failover to an asynchronous replica', graceMs), remedy),
    ]
  }
  if (replicas === '0' && !isSynchronous) return []
  if (replicas === '0') {
    const remedy = 'Start the replicas, or remove them from synchronous_standby_names.'
    return [problem(`no synchronous replica is connected: ${standbys}`, 'Every lock request will block and then fail.', remedy)]
  }
  if (isSynchronous) return [note(`replication is synchronous, with synchronous_standby_names: ${standbys}`)]
  const remedy = 'To make a failover lossless, set synchronous_standby_names, and promote only a synchronous replica.'
  return [createLossFinding('replication is asynchronous', 'A failover', graceMs, remedy)]
}

async function checkClock(connection: DriverConnection): Promise<Finding[]> {
  const beforeMs = wallMs()
  const [row] = await connection.query('SELECT (extract(epoch FROM clock_timestamp()) * 1000)::text AS now', '')
  return checkClockSkew('the server', Number(getColumn(row, 'now')), beforeMs)
}
