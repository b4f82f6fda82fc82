/** `guard()`: fails a transaction if the lock has passed to another holder. The data and the locks must be on one database server. */

import { type HeldLock, LockOptionError } from '../api.js'
import type { GuardRow } from '../store/index.js'
import { createForeignReplyError, createLostError, createRowSecurityError, requestFromStore, translateGuardError } from './guard-errors.js'
import { type GuardedRecord, guardRecords } from './guard-record.js'
import { createRequestId, type SqlRow, type SqlStatement, type TransactionAdapter, toTransactionAdapter } from './transactions.js'

/** The method that returns the {@link GuardedName} of a held lock. A registered symbol, so that all installed copies share it. */
const GUARDED = Symbol.for('halocksmith.guarded')

/** The row and token to check for one lock name: see `GuardTarget`. */
interface GuardedName extends GuardRow, Pick<GuardedRecord, 'id' | 'fencingToken' | 'commitKey' | 'isFirstOfGrant' | 'isTransferred'> {
  readonly isSealed: true
  disableAllHandoffs(): void
}

/** The lock may come from another version of this package, so these member names and the fields of {@link GuardedName} must not change. */
interface GuardableLock extends HeldLock {
  [GUARDED]?(): GuardedName | undefined
  /** For a lock on several names, the lock for each name. */
  readonly locks?: readonly GuardableLock[]
  /** For a nested `reentrant` lock, the outer lock that it shares. */
  readonly hold?: GuardableLock
}

/**
 * Verifies, inside a transaction on the database that stores the lock, that the lock has not passed to another holder, and keeps
 * others from acquiring it until the transaction ends. This holds even after the lock is released, so the transaction can be inside the
 * callback of `using()` or around it. For a read lock, and after `downgrade()`, it verifies that no writer has acquired the lock.
 *
 * @param lock a lock that this process holds. The database detects a loss that the process has not noticed, for example after a pause
 * @param transaction a transaction of `pg`, postgres.js, pg-promise, mysql2, Prisma, Drizzle, Knex, Kysely, TypeORM, Sequelize or MikroORM,
 * or a session of mongodb or Mongoose. At REPEATABLE READ and SERIALIZABLE, it must not have run a query before the lock was acquired
 * @throws {LockLostError} if another holder has acquired the lock, or the transaction's snapshot may predate the lock. Roll back the transaction
 * @throws {LockOptionError} if the lock is in another store or is a semaphore with a limit above 1, or if `transaction` is invalid,
 * read-only or in a copy of the database
 * @throws {LockUnavailableError} if privileges or row-level security keep the transaction's role from the lock table, or if its driver
 * returns the result of another query
 * @throws {Error} the database library's own error, if the statement fails or the database does not respond
 * @example
 * await locksmith.using('stock:7', (lock) =>
 *   sql.begin(async (tx) => {
 *     await tx`UPDATE stock SET amount = amount - 1 WHERE id = 7`
 *     await guard(lock, tx)
 *   }),
 * )
 * @example
 * await sql.begin(async (tx) => {
 *   // Like pg_advisory_xact_lock(): the lock lasts until the transaction ends.
 *   await locksmith.using('stock:7', (lock) => guard(lock, tx))
 *   await tx`UPDATE stock SET amount = amount - 1 WHERE id = 7`
 * })
 */
export async function guard(lock: HeldLock, transaction: object): Promise<void> {
  const names = getGuardedNames(lock)
  const [{ table, record, database }] = names as [GuardedName]

  // MySQL and MongoDB.
  if (record !== undefined) {
    const targets = getParts(lock).map(({ hold }, index) => ({ ...names[index], isNested: hold !== undefined }) as GuardedRecord)
    await guardRecords(lock, targets, transaction)
    return assertHoldsActive(lock)
  }

  // PostgreSQL: one statement compares the tokens and locks the guard rows.
  const adapter = toTransactionAdapter(transaction)
  const run = (statement: SqlStatement) => runChecked(adapter, statement, lock)
  const rows = await run(createGuardStatement(table, names, database?.idSql)).catch((error) => {
    throw translateGuardError(error, lock, transaction, table)
  })
  if (rows.length < names.length) {
    // A row is missing if a later holder has raised its token, but also if row-level security hides it.
    const [[isHidden] = []] = await run(createIsHiddenStatement(table, names))
    throw isHidden === 'true' ? createRowSecurityError(lock, table) : createLostError(lock)
  }
  assertHoldsActive(lock)

  // A copy of the database has rows that pass, but locking them keeps nobody out.
  const [earlierXid, isolation, databaseId] = rows[0] as SqlRow
  // The application's transforms may change the case of a text.
  const isInCopy = database !== undefined && !(await requestFromStore(lock, database.hasId(String(databaseId).toLowerCase())))
  if (isInCopy) throw new LockOptionError('transaction', transaction, OTHER_DATABASE_REASON, { key: lock.name })

  // Verify that a transaction is open. It gets an ID on its first write, or at the latest by locking the row. If there is still no ID,
  // each statement ran in autocommit mode.
  const xid = earlierXid ?? (await run(XID_STATEMENT))[0]?.[0]
  if (typeof xid !== 'string') throw adapter.createNotInTransactionError()

  const keepsOneSnapshot = isolation === 'repeatable read' || isolation === 'serializable'
  if (keepsOneSnapshot) await checkSnapshot(lock, names, run)
  for (const { hold } of getParts(lock)) {
    if (hold !== undefined) lastNestedXids.set(hold, xid)
  }
}

/**
 * Runs a `SELECT` on PostgreSQL, and resolves to its rows if they repeat the ID of this request. The join returns the ID even if there are
 * none, so a row that has only nulls counts as no row.
 */
async function runChecked(adapter: TransactionAdapter, statement: SqlStatement, lock: HeldLock): Promise<readonly SqlRow[]> {
  const id = createRequestId()
  const fragments = [...statement.fragments]
  const values = [...statement.values]
  fragments[0] = `SELECT * FROM (${fragments[0]}`
  fragments[fragments.length - 1] += ') AS reply RIGHT JOIN (SELECT '

  // A first parameter would cost postgres.js 3 a round trip to describe the statement.
  const end = '::text AS request) AS request ON true'
  if (values.length > 0 || adapter.cachesStatements) {
    fragments.push(end)
    values.push(id)
  } else {
    fragments[0] += `'${id}'${end}`
  }

  const rows = await adapter.run({ fragments, values })
  // The application's transforms may add members to a row, or change the case of a text.
  const isId = (value: unknown) => typeof value === 'string' && value.toLowerCase() === id
  const isOwnReply = rows.length > 0 && rows.every((row) => row.some(isId))
  if (!isOwnReply) throw createForeignReplyError(lock, 'update the driver (postgres.js to 3.4.11 or later)')
  return rows.map((row) => row.slice(0, row.findIndex(isId))).filter((row) => row.some((value) => typeof value === 'string'))
}

/** The database does not track nested reentrant locks. If one was released before the row was locked, the next may already have started. */
function assertHoldsActive(lock: HeldLock): void {
  for (const part of getParts(lock)) {
    const isNested = part.hold !== undefined
    if (isNested && part.state === 'released') part.assertHeld()
  }
}

/** For each reentrant lock, the ID of the last transaction that a nested call guarded. */
const lastNestedXids = new WeakMap<GuardableLock, string>()

/**
 * A transaction that keeps one snapshot must have taken it after the previous holder's writes. If the database granted the lock, locking the
 * row has verified that. This function covers the holders that follow each other within the process, which do not update the row.
 */
async function checkSnapshot(lock: HeldLock, names: readonly GuardedName[], run: TransactionAdapter['run']): Promise<void> {
  // A holder that calls guard() never hands off, so a predecessor's guarded writes precede this grant. A holder that writes without
  // guard() could still hand off, and a stale snapshot would miss its writes. So from now on, no lock of this store is handed off.
  for (const name of names) name.disableAllHandoffs()

  // The nested calls of a reentrant lock share one grant, so each checks that it sees the transaction of the previous one.
  for (const { hold } of getParts(lock)) {
    const previousXid = hold && lastNestedXids.get(hold)
    if (previousXid === undefined) continue

    const endedAfterSnapshot = (await run(createEndedAfterSnapshotStatement(previousXid))).length > 0
    if (endedAfterSnapshot) throw createLostError(lock)
  }
}

/** Throws a `LockLostError` if the lock is known to be lost or released, and a `LockOptionError` if it cannot be guarded. */
function getGuardedNames(lock: HeldLock): GuardedName[] {
  return getParts(lock).map((part) => {
    const single = part?.hold ?? part
    if (typeof single?.[GUARDED] !== 'function') throw new LockOptionError('lock', lock, 'must be a held lock')
    // A nested reentrant lock may be released before the outer lock.
    if (part.state === 'released') part.assertHeld()

    const name = single[GUARDED]()
    if (name === undefined) throw new LockOptionError('lock', lock, WRONG_STORE_REASON)
    // Without these members, the lock could be handed off before the commit, or its transaction could deadlock with another.
    const isSupported = name.isSealed === true && name.isTransferred !== undefined
    if (!isSupported) throw new LockOptionError('lock', lock, 'must come from halocksmith 3.5.3 or later: update the copy that acquired it')
    return name
  })
}

function getParts(lock: HeldLock): readonly GuardableLock[] {
  return (lock as GuardableLock | undefined)?.locks ?? [lock]
}

const WRONG_STORE_REASON =
  'must be stored in the PostgreSQL, MySQL or MongoDB database that the transaction writes to: pass its URL to createLocksmith(). ' +
  'For data in Redis, use fence(). For other databases, compare lock.fencingToken. See docs/fencing.md'

const OTHER_DATABASE_REASON =
  'must be in the database that stores the lock, but is in another one, such as a copy. ' +
  'In all processes, pass the database that the transaction writes to as the url or client of createLocksmith()'

/** The transaction ID is null until the transaction has written something. */
const SELECT_XID = 'SELECT txid_current_if_assigned()::text AS xid'
/** Pgpool-II may send a `SELECT` to a standby, where the transaction has no ID, unless it calls a volatile function such as this one. */
const XID_STATEMENT: SqlStatement = { fragments: [`${SELECT_XID} WHERE NOT pg_is_in_recovery()`], values: [] }

/**
 * A host that dies closes no connection, and by default the server notices that after two hours. With these TCP keepalive settings, it ends
 * an idle transaction after 30 seconds. They last until the end of the transaction, and stricter ones remain.
 */
const SET_KEEPALIVE = `concat(${limitKeepalive('idle', 15)}, ${limitKeepalive('interval', 5)}, ${limitKeepalive('count', 3)})`

/** A value below 1 stands for the operating system's default. */
function limitKeepalive(suffix: string, max: number): string {
  const name = `'tcp_keepalives_${suffix}'`
  return `CASE WHEN current_setting(${name})::int NOT BETWEEN 1 AND ${max} THEN set_config(${name}, '${max}', true) END`
}

/**
 * Builds the statement that selects the row of each name whose holder has not changed, and locks it until the transaction ends. Rows are
 * locked in name order to prevent deadlocks.
 */
function createGuardStatement(table: string, names: readonly GuardedName[], databaseIdSql = 'NULL'): SqlStatement {
  const select = `${SELECT_XID}, current_setting('transaction_isolation') AS isolation, ${databaseIdSql} AS database`
  return selectRows(`${select}, ${SET_KEEPALIVE} AS keepalive`, table, names, '<=', 'ORDER BY name FOR SHARE')
}

/** Builds the statement that tells why a row is missing. It returns `true` if row-level security applies and no later holder is visible. */
function createIsHiddenStatement(table: string, names: readonly GuardedName[]): SqlStatement {
  const { fragments, values } = selectRows('::text) AND NOT EXISTS (SELECT', table, names, '>', '))::text AS hidden')
  return { fragments: ['SELECT (row_security_active(', ...fragments], values: [table, ...values] }
}

/** Builds the statement that returns a row if the given transaction has ended, but had not when the snapshot was taken. */
function createEndedAfterSnapshotStatement(xid: string): SqlStatement {
  const condition = "txid_status(id) <> 'in progress' AND NOT txid_visible_in_snapshot(id, txid_current_snapshot())"
  return { fragments: ['SELECT id::text FROM (SELECT ', `::text::bigint AS id) AS previous WHERE ${condition}`], values: [xid] }
}

/** Selects the rows whose token compares to the lock's as given. Parameters are sent as `text`, which all libraries encode the same way. */
function selectRows(before: string, table: string, names: readonly GuardedName[], operator: '<=' | '>', after: string): SqlStatement {
  const fragments = [`${before} FROM ${table} AS held WHERE part = 1 AND (`]
  for (const [i] of names.entries()) {
    fragments[fragments.length - 1] += `${i > 0 ? ' OR ' : ''}name = `
    fragments.push(`::text AND held.number ${operator} `, '::text::bigint')
  }
  fragments[fragments.length - 1] += `) ${after}`
  return { fragments, values: names.flatMap(({ key, fencingToken }) => [key, String(fencingToken)]) }
}
