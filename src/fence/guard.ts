/** Makes a transaction fail if somebody else was granted the lock, when data and locks are in the same PostgreSQL. */

import { type HeldLock, LockLostError, LockOptionError } from '../index.js'
import type { GuardRow } from '../store/index.js'
import { isConcurrentUpdateError } from './serialization-failure.js'
import { type SqlStatement, toTransactionAdapter } from './transactions.js'

/** A held lock has its {@link GuardedName} under this symbol, which all copies of this library share. */
const GUARDED = Symbol.for('halocksmith.guarded')

type GuardedName = GuardRow & { readonly fencingToken: number; readonly isSealed?: true }

/** The members of a held lock that are used here. */
interface GuardableLock extends HeldLock {
  [GUARDED]?(): GuardedName | undefined
  /** If the lock is on several names: a lock for each. */
  readonly locks?: readonly GuardableLock[]
  /** If the lock is shared with an outer section (`reentrant`): the outer lock. */
  readonly hold?: GuardableLock
}

/**
 * Call this as the last statement of a transaction in the PostgreSQL that keeps the lock. If it resolves, nobody else was granted the lock,
 * and nobody will be until the transaction has ended. Anything that you do after it makes others wait. For a reader, and after
 * `downgrade()`, it means that there was no writer.
 *
 * @param lock a lock that this process holds. If it has lost the lock during a pause without noticing, the database finds out
 * @param transaction the object on which you run its other statements, of `pg`, postgres.js, Prisma, Drizzle, Knex or TypeORM. It must
 * begin after the lock was granted
 * @throws LockLostError somebody else was granted the lock, or may have been: roll back
 * @throws LockOptionError the lock is kept elsewhere, or is a semaphore; or the second argument is no transaction
 * @throws Error the library's own, if the database refused the statement or did not answer
 */
export async function guard(lock: HeldLock, transaction: object): Promise<void> {
  const names = guardedNames(lock)
  const { run, createNotInTransactionError: refusal } = toTransactionAdapter(transaction)
  const found = await run(lookAt(names)).catch((error) => {
    throw isConcurrentUpdateError(error) ? lost(lock, error) : error
  })
  if (found.length < names.length) throw lost(lock)
  // The database does not see shares. If one ended before the row was locked, the next may have begun.
  for (const part of partsOf(lock)) if (part.hold !== undefined && part.state === 'released') part.assertHeld()
  // Proves that this is a transaction. One has a number after its first write, and after locking the row at the latest. If there is none
  // now, each statement ran alone.
  if (found[0]?.[NUMBER] === null && (await run(ASK_NUMBER))[0]?.[NUMBER] === null) throw refusal()
}

/** @throws LockLostError this process knows that it no longer holds the lock. @throws LockOptionError the lock can't be guarded */
function guardedNames(lock: HeldLock): GuardedName[] {
  return partsOf(lock).map((part) => {
    const single = part?.hold ?? part
    if (typeof single?.[GUARDED] !== 'function') throw new LockOptionError('lock', lock, 'must be a held lock')
    // A shared lock may be released before the outer one.
    if (part.state === 'released') part.assertHeld()
    const name = single[GUARDED]()
    if (name === undefined) throw new LockOptionError('lock', lock, ELSEWHERE)
    if (name.isSealed !== true) disableHandoff(single)
    return name
  })
}

function partsOf(lock: HeldLock): readonly GuardableLock[] {
  return (lock as GuardableLock | undefined)?.locks ?? [lock]
}

/**
 * For a lock from an earlier version of this package, which would be handed to a local waiter before the commit. Its `release()` goes to
 * the database unless its `missedMs` is 0.
 */
function disableHandoff(lock: GuardableLock): void {
  if (!('missedMs' in lock) || Object.hasOwn(lock, 'missedMs')) return
  const inherited = () => Reflect.get(Object.getPrototypeOf(lock), 'missedMs', lock)
  Object.defineProperty(lock, 'missedMs', { get: () => Math.max(inherited(), Number.MIN_VALUE) })
}

const ELSEWHERE =
  'must be kept in the PostgreSQL that the transaction writes to: createLocksmith({ url: "postgres://…" }). For data in Redis take fence(), ' +
  'and elsewhere compare lock.fencingToken: see docs/fence.md'

/** The transaction's number as a text; null until it has written something. */
const NUMBER = 'xid'
const SELECT_NUMBER = `SELECT txid_current_if_assigned()::text AS ${NUMBER}`
const ASK_NUMBER: SqlStatement = { fragments: [SELECT_NUMBER], values: [] }

/**
 * Selects the row of each name that has not changed hands, and locks it until the transaction ends. It does so in the order of names, so
 * that two transactions can't wait for each other. Values are sent as texts, because all libraries send those alike.
 */
function lookAt(names: readonly GuardedName[]): SqlStatement {
  const [{ table }] = names as [GuardedName]
  const texts = [`${SELECT_NUMBER} FROM ${table} AS held WHERE part = 1 AND (`]
  for (const [i] of names.entries()) {
    texts[texts.length - 1] += `${i > 0 ? ' OR ' : ''}name = `
    texts.push('::text AND held.number <= ', '::text::bigint')
  }
  texts[texts.length - 1] += ') ORDER BY name FOR SHARE'
  return { fragments: texts, values: names.flatMap(({ key, fencingToken }) => [key, String(fencingToken)]) }
}

function lost({ name }: HeldLock, cause?: unknown): LockLostError {
  const why = 'somebody else was granted it, or the transaction began before this holder was granted it, and must begin afterwards'
  return new LockLostError(`the lock ${JSON.stringify(name)} does not cover this transaction: ${why}`, { key: name, cause })
}
