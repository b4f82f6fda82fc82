/** Checks a PostgreSQL that keeps locks. */

import type { Locksmith } from '../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../options/locksmith.js'
import type { DriverConnection, PostgresRow } from '../../../store/postgres/driver-connection.js'
import { getColumn } from '../../../store/postgres/lock-table.js'
import type { PostgresSettings } from '../../../store/postgres/postgres-backend.js'
import { createKeepAliveToggle } from '../../../util/process/keep-alive.js'
import { wallMs } from '../../../util/time/native-timers.js'
import { type Finding, note, problem, unchecked, warning } from './finding.js'
import { measureLatency } from './latency.js'
import { checkAbandonedLocks, checkAcquire } from './locks.js'
import { checkClockSkew } from './redis-settings.js'

const REMEDY = 'The message says what to do.'
const REMEDY_IF_SILENT =
  'The message says what to do. If there is no answer, look whether the replicas that the server waits for are connected.'
const PAGE = 'docs/postgres.md'
const NOT_WOKEN = warning(
  'whoever waits is not woken at once',
  'Whoever waits enters later.',
  'Look at the load of the server and of this machine.',
)
/** How often to look for a pooler. It lends its connections as they become free, so at first our two may get different ones. */
const LOOKS = 5

const SETTINGS = `SELECT current_setting('server_version') AS version, current_database()::text AS database, pg_is_in_recovery()::text AS replica,
  current_setting('synchronous_standby_names') AS standbys`
const REPLICAS = `SELECT count(*)::text AS replicas FROM pg_stat_replication
  WHERE state IS DISTINCT FROM 'backup' AND application_name IS DISTINCT FROM 'pg_basebackup'
    AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active_pid IS NOT NULL)`
const RIGHTS = `SELECT coalesce(string_agg(one, ', '), '') AS missing, quote_ident(current_user) AS role FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS one
  WHERE NOT has_table_privilege(to_regclass($1)::oid, one)`

export async function checkPostgres(locksmith: Locksmith, place: PostgresSettings, options: LocksmithOptions): Promise<Finding[]> {
  const sessions: DriverConnection[] = []
  const stay = createKeepAliveToggle()
  stay(true)
  try {
    const first = await open(place, sessions)
    // Without a connection the lock fails too, and the finding says why.
    if (first === undefined) return await checkAcquire(locksmith, REMEDY, PAGE)
    const [settings] = await first.query(SETTINGS, '')
    const { qualifiedName: path } = place.table
    const is = note(
      `PostgreSQL ${getColumn(settings, 'version')} keeps the locks, in the table ${path} of the database ${getColumn(settings, 'database')}`,
    )
    if (getColumn(settings, 'replica') === 'true') {
      return [
        is,
        problem('this server is a replica, which can only be read', 'No lock can be had here.', 'Give the address of the primary.'),
      ]
    }
    const about = [
      is,
      ...replicationOf(settings, await first.query(REPLICAS, '').catch(() => [])),
      ...(await clockOf(first).catch(skipped('the server’s clock', 'Leases follow that clock.'))),
      ...(await poolerOf(first, await open(place, sessions)).catch(skipped('for a pooler', 'A pooler may drop notifications.'))),
      ...(await rightsOf(first, path)),
    ]
    if (about.some(({ level }) => level === 'problem')) return about
    const tried = await checkAcquire(locksmith, REMEDY_IF_SILENT, PAGE)
    if (tried.some(({ level }) => level === 'problem')) return [...about, ...tried]
    const [lock, wakeUp] = (await measureLatency(locksmith, options, NOT_WOKEN)) as [Finding, Finding]
    // If messages do not arrive, there is a warning about that already.
    const speed = tried.some(({ level }) => level === 'warning') ? [lock] : [lock, wakeUp]
    return [...about, ...tried, ...speed, ...(await checkAbandonedLocks(locksmith))]
  } finally {
    for (const session of sessions) session.close()
    stay(false)
  }
}

/** Reports the error of an optional check, such as a function that this role may not execute. */
function skipped(what: string, risk: string): (error: Error) => Finding[] {
  return ({ message }) => [unchecked(`${what}: ${message}`, risk, REMEDY)]
}

async function open({ driver }: PostgresSettings, sessions: DriverConnection[]): Promise<DriverConnection | undefined> {
  try {
    const session = await driver.connect({ onNotification: () => {}, onClosed: () => {} })
    sessions.push(session)
    return session
  } catch {
    return undefined
  }
}

/** @param counted the number of replicas. Empty: this role may not see it */
function replicationOf(settings: PostgresRow | undefined, [counted]: readonly PostgresRow[]): Finding[] {
  const standbys = getColumn(settings, 'standbys')
  const replicas = getColumn(counted, 'replicas')
  // `synchronous_commit` does not matter: lock statements override its weaker values.
  const isWaiting = standbys !== ''
  const risk = 'After a failover the latest locks may be gone, and others enter while their holders go on.'
  if (counted === undefined) {
    const remedy = 'Have an administrator run: GRANT SELECT ON pg_stat_replication, pg_replication_slots TO the role'
    return [
      unchecked(
        `whether it has replicas${isWaiting ? `, and whether those are connected that it waits for: ${standbys}` : ''}`,
        risk,
        remedy,
      ),
    ]
  }
  if (replicas === '0' && !isWaiting) return []
  if (replicas === '0') {
    const remedy = 'Start them, or take them out of synchronous_standby_names.'
    return [problem(`it waits for replicas, and none is connected: ${standbys}`, 'Each lock waits for them, and fails.', remedy)]
  }
  if (isWaiting) return [note(`it has replicas, and waits for those in synchronous_standby_names: ${standbys}`)]
  const remedy = 'Set synchronous_standby_names, or protect your data with fencing.'
  return [warning('it has replicas, and does not wait for them', risk, remedy)]
}

async function clockOf(session: DriverConnection): Promise<Finding[]> {
  const beforeMs = wallMs()
  const [row] = await session.query('SELECT (extract(epoch FROM clock_timestamp()) * 1000)::text AS now', '')
  return checkClockSkew('the server', Number(getColumn(row, 'now')), beforeMs)
}

/** If two connections lead to the same process of the server, there is a pooler in between. */
async function poolerOf(first: DriverConnection, second: DriverConnection | undefined): Promise<Finding[]> {
  for (let i = 0; i < LOOKS && second !== undefined; i++) {
    if ((await processOf(first)) !== (await processOf(second))) continue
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

async function processOf(session: DriverConnection): Promise<string> {
  const [row] = await session.query('SELECT pg_backend_pid()::text AS pid', '')
  return getColumn(row, 'pid')
}

/** Finds nothing if there is no table yet: then the lock that is tried makes one, or says what is missing. */
async function rightsOf(session: DriverConnection, path: string): Promise<Finding[]> {
  const answer = await session.query(RIGHTS, path).catch(({ message }: Error) => message)
  if (typeof answer === 'string')
    return [unchecked(`the rights on the table: ${answer}`, 'Locks may fail.', 'The message says what is missing.')]
  const [row] = answer
  const [missing, role] = ['missing', 'role'].map((column) => getColumn(row, column))
  if (missing === '') return []
  const what = `this role lacks rights on the table: ${missing}`
  const remedy = `Have its owner run: GRANT ${missing} ON ${path} TO ${role}`
  if (missing === 'DELETE') return [warning(what, 'Names that nobody uses any more stay in the table.', remedy)]
  return [problem(what, 'No lock can be had.', remedy)]
}
