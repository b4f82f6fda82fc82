/**
 * `guard()` on MySQL and MongoDB. The transaction first locks a guard record, and the store then marks the lock if the caller still holds
 * it. A marked lock is granted only after the store has found the guard record unlocked, and so after the transaction has ended.
 *
 * On MySQL, that grant raises the guard row to the last mark, so a snapshot with the row's current version is recent enough. A snapshot from
 * before the grant can be too, as when a transaction guards one lock and then acquires another. The commit row shows this: an exclusive
 * holder's first transaction writes the token plus one to it, which is the last mark only if the holder has guarded no other transaction.
 * Writing the guard row instead would make a holder's concurrent transactions wait for each other.
 */

import type { HeldLock, LockOptionError } from '../api.js'
import type { GuardRecord, GuardRow } from '../store/index.js'
import { createForeignReplyError, createLostError, isMysqlWriteDenied, requestFromStore, translateMysqlGuardError } from './guard-errors.js'
import { adaptSession } from './guard-session.js'
import { createRequestId, toTransactionAdapter } from './transactions.js'

export interface GuardedRecord extends Required<GuardRow> {
  readonly id: string
  readonly fencingToken: number
  readonly commitKey: string
  readonly isFirstOfGrant: boolean
  readonly isTransferred: boolean
  /**
   * Whether this is a nested call of a reentrant lock. Such calls follow each other without a grant that would raise the guard record, so
   * each transaction writes it. The next one can then tell whether its snapshot is stale.
   */
  readonly isNested: boolean
}

interface Transaction {
  /** Resolves to false if the snapshot predates a guarded transaction of an earlier holder. */
  lock(target: GuardedRecord, mustWrite: boolean): Promise<boolean>
  /** Called after the mark, when the transactions of all earlier holders have ended. */
  writeCommitRow?(target: GuardedRecord): Promise<void>
  createNotInTransactionError(): LockOptionError
}

/** A further argument for `CONCAT_WS()`: 1 if MariaDB's `innodb_snapshot_isolation` is on. MySQL ignores the comment, and older versions lack the variable. */
const SNAPSHOT_ISOLATION_SQL = `/*M! , (SELECT 1 FROM information_schema.session_variables
  WHERE variable_name = 'innodb_snapshot_isolation' AND variable_value = 'ON') */`
/**
 * With that setting, locking a row that has changed since the snapshot rolls back the transaction, even if the store has only created
 * the row or postponed its expiry. This prefix turns it off for one statement.
 */
const WITHOUT_SNAPSHOT_ISOLATION = 'SET STATEMENT innodb_snapshot_isolation = OFF FOR '
const DIALECTS: Record<GuardRecord['dialect'], (value: object, lock: HeldLock) => Transaction> = { mysql: adaptSql, mongodb: adaptSession }

/** @param targets in name order, which prevents deadlocks */
export async function guardRecords(lock: HeldLock, targets: readonly GuardedRecord[], value: object): Promise<void> {
  const transaction = DIALECTS[(targets[0] as GuardedRecord).record.dialect](value, lock)
  const checkAll = (request: (target: GuardedRecord) => Promise<boolean>) => requestFromStore(lock, Promise.all(targets.map(request)))
  const [isMultiPrimary = false] = await checkAll(({ record }) => record.prepare())

  // With several primaries, a row lock is local to one server, and the others notice only a write.
  for (const target of targets) {
    const mustWrite = isMultiPrimary || target.isNested
    const isSnapshotRecent = await transaction.lock(target, mustWrite)
    if (!isSnapshotRecent) throw createLostError(lock)
  }

  // The store must now find each record locked. If it does not, the statement was committed at once, or ran on another server.
  if (!isMultiPrimary) {
    const areLocked = await checkAll(({ isLocked }) => isLocked())
    if (areLocked.includes(false)) throw transaction.createNotInTransactionError()
  }

  // The store refuses the guard mark for a name that the caller no longer holds.
  if ((await checkAll(({ record, id }) => record.mark(id))).includes(false)) throw createLostError(lock)

  // The commit row assumes that the first mark is the name's token plus one. The marks of a lock on several names follow their common
  // token instead, so such a lock writes no commit row.
  if (targets.length === 1) await transaction.writeCommitRow?.(targets[0] as GuardedRecord)
}

function adaptSql(value: object, lock: HeldLock): Transaction {
  const { run, cachesStatements, createNotInTransactionError } = toTransactionAdapter(value)
  let prefix: string | undefined
  const where = (key: string) => `WHERE name = x'${Buffer.from(key).toString('hex')}'`
  const update = (table: string, key: string, version: string | number) =>
    run({ fragments: [`${prefix}UPDATE ${table} SET version = ${version} ${where(key)}`], values: [], isWrite: true })

  /** Runs a statement that returns one text: the ID of the request, followed by a space and a number if there is one. */
  const selectNumber = async (toSql: (idSql: string) => string): Promise<number | undefined> => {
    const id = createRequestId()
    // A library that caches statements would otherwise prepare each one, which costs a round trip and evicts those of the application.
    const statement = cachesStatements ? { fragments: [toSql('?')], values: [id] } : { fragments: [toSql(`'${id}'`)], values: [] }
    const [row] = await run(statement)
    const [receivedId, number] = toText(row).split(' ')
    if (receivedId !== id) throw createForeignReplyError(lock, 'update the MySQL driver to its latest version')
    return number === undefined ? undefined : Number(number)
  }
  /** With `MAX()`, the result has a row for the ID even if the table has none. */
  const selectVersion = (table: string, key: string, clause = '') =>
    selectNumber((idSql) => `${prefix}SELECT CONCAT_WS(' ', ${idSql}, MAX(version)) AS reply FROM ${table} ${where(key)} ${clause}`)

  return {
    createNotInTransactionError: () => createNotInTransactionError(', on the server that stores the lock'),
    async writeCommitRow({ record, table, commitKey, fencingToken, isFirstOfGrant, isTransferred }) {
      if (!isFirstOfGrant) return

      // If the lock was transferred, another process of this grant may have written the commit row, and may be waiting for this
      // transaction. To avoid a deadlock, a locked row is left alone. On a server without `SKIP LOCKED`, the store probes the row: a
      // failed `NOWAIT` would roll back the transaction if `innodb_rollback_on_timeout` is on.
      const isLocked = isTransferred && record.probeCommitRow ? await requestFromStore(lock, record.probeCommitRow()) : undefined
      if (isLocked) return

      const mustProbeInTransaction = isTransferred && isLocked === undefined
      try {
        if (mustProbeInTransaction) {
          const unlockedVersion = await selectVersion(table, commitKey, 'FOR UPDATE SKIP LOCKED')
          if (unlockedVersion === undefined) return
        }
        await update(table, commitKey, fencingToken + 1)
      } catch (error) {
        // A transaction that may not write is still guarded. The commit row would only let the next holder use an older snapshot.
        if (!isMysqlWriteDenied(error)) throw translateMysqlGuardError(error, lock, value, table)
      }
    },
    async lock({ table, key, commitKey, fencingToken }, mustWrite) {
      const select = (name: string, clause?: string) => selectVersion(table, name, clause)

      // Whether the snapshot, which a plain SELECT reads, includes the guarded transactions up to this version of the guard row.
      const isVisible = async (version: number) => {
        const wasNeverRaised = version === 0
        if (wasNeverRaised) return true
        if (version === (await select(key))) return true

        // The snapshot predates the version, but the commit row may show that it includes the previous holder's transaction. That does
        // not apply to a version above the token, which is from a transaction of this grant or a later one.
        const canUseCommitRow = version <= fencingToken
        return canUseCommitRow && version === (await select(commitKey))
      }

      try {
        if (prefix === undefined) {
          const setting = await selectNumber((idSql) => `SELECT CONCAT_WS(' ', ${idSql} ${SNAPSHOT_ISOLATION_SQL}) AS reply`)
          prefix = setting === 1 ? WITHOUT_SNAPSHOT_ISOLATION : ''
        }

        // At REPEATABLE READ, a locking read returns the newest row without an error, while the application sees its snapshot.
        const current = await select(key, mustWrite ? 'FOR UPDATE' : 'LOCK IN SHARE MODE')
        // `prepare()` has made sure that the row exists. If the transaction does not find it, it has not locked it, and is not guarded.
        if (current === undefined || !(await isVisible(current))) return false
        if (mustWrite) await update(table, key, 'version + 1')
        return true
      } catch (error) {
        throw translateMysqlGuardError(error, lock, value, table)
      }
    },
  }
}

/** Returns the only value of a row. Depending on the options of the application's driver, it is nested in an object, or is bytes. */
function toText(value: unknown): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString()
  return typeof value === 'object' && value !== null ? toText(Object.values(value)[0]) : `${value}`
}
