/**
 * `guard()` on MySQL and MongoDB. The transaction first locks a guard record, and the store then marks the lock if the caller still holds
 * it. A marked lock is granted only after the store has found the guard record unlocked, and so after the transaction has ended.
 *
 * On MySQL, that grant raises the guard row to the last mark, so a snapshot with the row's current version is recent enough. A snapshot from
 * before the grant can be too, as when a transaction guards one lock and then acquires another. The commit row shows this: an exclusive
 * holder's first transaction writes the token plus one to it, which is the last mark only if the holder has guarded no other transaction.
 * Writing the guard row instead would make a holder's concurrent transactions wait for each other.
 */

import { type HeldLock, LockOptionError, LockUnavailableError } from '../api.js'
import { readOption } from '../checks.js'
import type { GuardRecord, GuardRow } from '../store/index.js'
import { wallMs } from '../util/time/native-timers.js'
import { createLostError, isMysqlWriteDenied, translateMysqlGuardError } from './guard-errors.js'
import { toTransactionAdapter } from './transactions.js'

export interface GuardedRecord extends Required<GuardRow> {
  readonly id: string
  readonly fencingToken: number
  /** Absent for the locks of earlier versions. */
  readonly commitKey?: string
  readonly isFirstOfGrant?: boolean
  readonly isTransferred?: boolean
  /** Reentrant holds follow each other without a grant, so only a write of the transaction exposes a stale snapshot of the next one. */
  readonly isNested: boolean
}

interface Transaction {
  /** Resolves to false if the snapshot predates a guarded transaction of an earlier holder. */
  lock(target: GuardedRecord, mustWrite: boolean): Promise<boolean>
  /** Called after the mark, when the transactions of all earlier holders have ended. */
  writeCommitRow?(target: GuardedRecord): Promise<void>
  createNotInTransactionError(): LockOptionError
}

interface Session {
  readonly client: { db(name: string): { collection(name: string): { updateOne(...args: object[]): Promise<unknown> } } }
  inTransaction(): boolean
}

const DAY_MS = 86_400_000
/** Returns a row if MariaDB's `innodb_snapshot_isolation` is on. MySQL ignores the comment, and older versions lack the variable. */
const SNAPSHOT_ISOLATION_SQL = `SELECT 'on' AS setting FROM DUAL WHERE FALSE /*M! OR EXISTS (SELECT 1 FROM information_schema.session_variables
  WHERE variable_name = 'innodb_snapshot_isolation' AND variable_value = 'ON') */`
/** That setting rolls back the transaction if the store has only created the row since the snapshot, or postponed its expiry. */
const WITHOUT_SNAPSHOT_ISOLATION = 'SET STATEMENT innodb_snapshot_isolation = OFF FOR '
const DIALECTS: Record<GuardRecord['dialect'], (value: object, lock: HeldLock) => Transaction> = { mysql: adaptSql, mongodb: adaptSession }

/** @param targets in name order, which prevents deadlocks */
export async function guardRecords(lock: HeldLock, targets: readonly GuardedRecord[], value: object): Promise<void> {
  const transaction = DIALECTS[(targets[0] as GuardedRecord).record.dialect](value, lock)
  const checkAll = (request: (target: GuardedRecord) => Promise<boolean>) => requestFromStore(lock, Promise.all(targets.map(request)))
  const [isMultiPrimary = false] = await checkAll(({ record }) => record.prepare())
  for (const target of targets) if (!(await transaction.lock(target, isMultiPrimary || target.isNested))) throw createLostError(lock)
  // Otherwise the statement was committed at once, or ran on another server.
  if (!isMultiPrimary && (await checkAll(({ isLocked }) => isLocked())).includes(false)) throw transaction.createNotInTransactionError()
  if ((await checkAll(({ record, id }) => record.mark(id))).includes(false)) throw createLostError(lock)
  // The marks of a lock on several names follow their common token instead.
  if (targets.length === 1) await transaction.writeCommitRow?.(targets[0] as GuardedRecord)
}

function requestFromStore<Result>(lock: HeldLock, reply: Promise<Result>): Promise<Result> {
  return reply.catch((cause: Error) => {
    throw new LockUnavailableError(`guard() cannot check lock ${JSON.stringify(lock.name)}: ${cause.message}`, { key: lock.name, cause })
  })
}

function adaptSql(value: object, lock: HeldLock): Transaction {
  const { run, createNotInTransactionError } = toTransactionAdapter(value)
  let prefix: string | undefined
  const where = (key: string) => `WHERE name = x'${Buffer.from(key).toString('hex')}'`
  const update = (table: string, key: string, version: string | number) =>
    run({ fragments: [`${prefix}UPDATE ${table} SET version = ${version} ${where(key)}`], values: [], isWrite: true })
  return {
    createNotInTransactionError,
    async writeCommitRow({ record, table, commitKey, fencingToken, isFirstOfGrant, isTransferred }) {
      if (commitKey === undefined || !isFirstOfGrant) return
      // Another process of this grant may have written the row, and may be waiting for this transaction. Without `SKIP LOCKED`, the store
      // checks that: a failed `NOWAIT` would roll back the transaction if `innodb_rollback_on_timeout` is on.
      const isLocked = isTransferred && record.probeCommitRow ? await requestFromStore(lock, record.probeCommitRow()) : undefined
      if (isLocked) return
      try {
        const sql = `${prefix}SELECT 1 FROM ${table} ${where(commitKey)} FOR UPDATE SKIP LOCKED`
        if (isTransferred && isLocked === undefined && (await run({ fragments: [sql], values: [] })).length === 0) return
        await update(table, commitKey, fencingToken + 1)
      } catch (error) {
        if (!isMysqlWriteDenied(error)) throw translateMysqlGuardError(error, lock, value, table)
      }
    },
    async lock({ table, key, commitKey, fencingToken }, mustWrite) {
      const select = async (name: string, clause = '') => {
        const sql = `${prefix}SELECT CONCAT('v', version) AS version FROM ${table} ${where(name)} ${clause}`
        const [row] = await run({ fragments: [sql], values: [] })
        return row && Number(toText(row).slice(1))
      }
      // A version above the token is from a transaction of this grant or a later one.
      const isVisible = async (version: number) =>
        version === 0 ||
        version === (await select(key)) ||
        (commitKey !== undefined && version <= fencingToken && version === (await select(commitKey)))
      try {
        prefix ??= (await run({ fragments: [SNAPSHOT_ISOLATION_SQL], values: [] })).length > 0 ? WITHOUT_SNAPSHOT_ISOLATION : ''
        // At REPEATABLE READ, a locking read returns the newest row without an error, while the application sees its snapshot.
        const current = await select(key, mustWrite ? 'FOR UPDATE' : 'LOCK IN SHARE MODE')
        if (current === undefined || !(await isVisible(current))) return false
        if (mustWrite) await update(table, key, 'version + 1')
        return true
      } catch (error) {
        throw translateMysqlGuardError(error, lock, value, table)
      }
    },
  }
}

/** The application's options may have nested the value, or left it as bytes. */
function toText(value: unknown): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString()
  return typeof value === 'object' && value !== null ? toText(Object.values(value)[0]) : `${value}`
}

function adaptSession(value: object): Transaction {
  const session = value as Session
  const reason = 'must be a session of mongodb or Mongoose with an open transaction, on the deployment that stores the lock'
  const createNotInTransactionError = () => new LockOptionError('transaction', value, reason)
  if (!readOption('transaction', value, () => session?.inTransaction?.())) throw createNotInTransactionError()
  if (session.client === undefined) throw new LockOptionError('transaction', value, 'must be a session of mongodb 5 or later')
  return {
    createNotInTransactionError,
    // A stale snapshot causes a write conflict, which `withTransaction()` retries.
    async lock({ table, key }) {
      const [database = '', ...collection] = table.split('.')
      const update = { $inc: { writes: 1 }, $set: { heldUntil: 0, expiresAt: wallMs() + DAY_MS } }
      await session.client.db(database).collection(collection.join('.')).updateOne({ _id: key }, update, { session, upsert: true })
      return true
    },
  }
}
