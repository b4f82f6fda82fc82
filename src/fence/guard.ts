/** `guard()`: fails a transaction if the lock has passed to another holder. The data and the locks must be in one PostgreSQL database. */

import { type HeldLock, LockLostError, LockOptionError } from '../index.js'
import type { GuardRow } from '../store/index.js'
import { isConcurrentUpdateError, type SqlStatement, toTransactionAdapter } from './transactions.js'

/** The method that returns the {@link GuardedName} of a held lock. A registered symbol, so that all installed copies share it. */
const GUARDED = Symbol.for('halocksmith.guarded')

/** The row and token to check for one lock name. `isSealed` means that the lock has disabled its local handoff. */
type GuardedName = GuardRow & { readonly fencingToken: number; readonly isSealed?: true }

/** The lock may come from another version of this package, so these member names and the fields of {@link GuardedName} must not change. */
interface GuardableLock extends HeldLock {
  [GUARDED]?(): GuardedName | undefined
  /** For a lock on several names, the lock for each name. */
  readonly locks?: readonly GuardableLock[]
  /** For a nested `reentrant` lock, the outer lock that it shares. */
  readonly hold?: GuardableLock
}

/**
 * Verifies, inside a transaction on the PostgreSQL database that stores the lock, that the lock has not passed to another holder, and keeps
 * others from acquiring it until the transaction ends. Call it as the last statement, because any later work delays waiting requests. For a
 * read lock, and after `downgrade()`, it verifies that no writer has acquired the lock.
 *
 * @param lock a lock that this process holds. The database detects a loss that the process has not noticed, for example after a pause
 * @param transaction a transaction of `pg`, postgres.js, Prisma, Drizzle, Knex or TypeORM. It must begin after the lock was acquired
 * @throws {LockLostError} if another holder has acquired the lock, or may have. Roll back the transaction
 * @throws {LockOptionError} if the lock is in another store or is a semaphore with a limit above 1, or if `transaction` is invalid
 * @throws {Error} the database library's own error, if the statement fails or the database does not respond
 * @example
 * await locksmith.using('stock:7', (lock) =>
 *   sql.begin(async (tx) => {
 *     await tx`UPDATE stock SET amount = amount - 1 WHERE id = 7`
 *     await guard(lock, tx)
 *   }),
 * )
 */
export async function guard(lock: HeldLock, transaction: object): Promise<void> {
  const names = getGuardedNames(lock)
  const { run, createNotInTransactionError } = toTransactionAdapter(transaction)
  const rows = await run(createGuardStatement(names)).catch((error) => {
    throw isConcurrentUpdateError(error) ? createLostError(lock, error) : error
  })
  if (rows.length < names.length) throw createLostError(lock)
  // The database does not track reentrant holds. If one was released before the row was locked, the next may already have started.
  for (const part of getParts(lock)) if (part.hold !== undefined && part.state === 'released') part.assertHeld()
  // Verify that a transaction is open. It gets an ID on its first write, or at the latest by locking the row. If there is still no ID,
  // each statement ran in autocommit mode.
  if (rows[0]?.[XID] === null && (await run(XID_STATEMENT))[0]?.[XID] === null) throw createNotInTransactionError()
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
    if (name.isSealed !== true) disableHandoff(single)
    return name
  })
}

function getParts(lock: HeldLock): readonly GuardableLock[] {
  return (lock as GuardableLock | undefined)?.locks ?? [lock]
}

/**
 * Keeps a lock from an earlier version of this package from being handed off to a local waiter before the commit. Its `release()` goes
 * through the database whenever `missedMs` is not 0.
 */
function disableHandoff(lock: GuardableLock): void {
  if (!('missedMs' in lock) || Object.hasOwn(lock, 'missedMs')) return
  const getInherited = () => Reflect.get(Object.getPrototypeOf(lock), 'missedMs', lock)
  Object.defineProperty(lock, 'missedMs', { get: () => Math.max(getInherited(), Number.MIN_VALUE) })
}

const WRONG_STORE_REASON =
  'must be stored in the PostgreSQL database that the transaction writes to: use createLocksmith({ url: "postgres://…" }). ' +
  'For data in Redis, use fence(). For other databases, compare lock.fencingToken. See docs/fencing.md'

/** The column with the transaction ID as a string. It is null until the transaction has written something. */
const XID = 'xid'
const SELECT_XID = `SELECT txid_current_if_assigned()::text AS ${XID}`
const XID_STATEMENT: SqlStatement = { fragments: [SELECT_XID], values: [] }

/**
 * Builds the statement that selects the row of each name whose holder has not changed, and locks it until the transaction ends. Rows are
 * locked in name order to prevent deadlocks. Parameters are sent as `text`, which all libraries encode the same way.
 */
function createGuardStatement(names: readonly GuardedName[]): SqlStatement {
  const [{ table }] = names as [GuardedName]
  const fragments = [`${SELECT_XID} FROM ${table} AS held WHERE part = 1 AND (`]
  for (const [i] of names.entries()) {
    fragments[fragments.length - 1] += `${i > 0 ? ' OR ' : ''}name = `
    fragments.push('::text AND held.number <= ', '::text::bigint')
  }
  fragments[fragments.length - 1] += ') ORDER BY name FOR SHARE'
  return { fragments, values: names.flatMap(({ key, fencingToken }) => [key, String(fencingToken)]) }
}

function createLostError({ name }: HeldLock, cause?: unknown): LockLostError {
  const reason = 'another holder acquired it, or the transaction began before the lock was acquired. Roll back and acquire the lock first'
  return new LockLostError(`Lock ${JSON.stringify(name)} does not cover this transaction: ${reason}`, { key: name, cause })
}
