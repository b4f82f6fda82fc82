/** The errors of `guard()`, and the server errors that cause them. Each library wraps a server error in its own way. */

import { type HeldLock, LockLostError, LockOptionError, LockUnavailableError } from '../api.js'

// The SQLSTATEs of PostgreSQL.
const READ_ONLY_SQL_TRANSACTION = '25006'
const INSUFFICIENT_PRIVILEGE = '42501'
/** Raised for locking a row that was updated after the transaction took its snapshot, at REPEATABLE READ and SERIALIZABLE. */
const SERIALIZATION_FAILURE = '40001'

// The error numbers of MySQL and MariaDB.
const ER_CHECKREAD = 1020
const ER_DBACCESS_DENIED_ERROR = 1044
const ER_BAD_DB_ERROR = 1049
const ER_TABLEACCESS_DENIED_ERROR = 1142
const ER_COLUMNACCESS_DENIED_ERROR = 1143
const ER_NO_SUCH_TABLE = 1146
const ER_BINLOG_STMT_MODE_AND_ROW_ENGINE = 1665
const ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION = 1792

/**
 * SERIALIZABLE also raises SERIALIZATION_FAILURE for read/write dependencies between transactions. These are unrelated to the lock, and the
 * transaction can be retried. The error's detail is never localized; Prisma exposes only the message.
 */
const DEPENDENCY_CONFLICT = /^Reason code: |read\/write dependencies/

/** The properties under which TypeORM, Drizzle, Sequelize and Prisma nest the server's error, sometimes several levels deep. */
const NESTED_ERROR_KEYS = ['driverError', 'cause', 'parent', 'meta', 'driverAdapterError'] as const

/** No library nests errors deeper. The limit is needed because an error may be its own cause. */
const MAX_ERROR_DEPTH = 5

const SEE_DOCS = 'See docs/fencing.md#privileges'

/** Returns the error to throw when the statement that locks the rows has failed. Errors that are unrelated to the lock are unchanged. */
export function translateGuardError(cause: unknown, lock: HeldLock, transaction: object, table: string): unknown {
  for (const { code, originalCode, detail, message, originalMessage } of getErrorChain(cause)) {
    const state = originalCode ?? code
    if (state === SERIALIZATION_FAILURE) {
      const isDependencyConflict = [detail, message, originalMessage].some((text) => DEPENDENCY_CONFLICT.test(String(text)))
      return isDependencyConflict ? cause : createLostError(lock, cause)
    }
    if (state === READ_ONLY_SQL_TRANSACTION) {
      const reason = 'must not be read-only or on a standby, because guard() locks a row. Use a read-write transaction on the primary'
      return new LockOptionError('transaction', transaction, reason, { key: lock.name, cause })
    }
    if (state === INSUFFICIENT_PRIVILEGE) {
      // The code is the same for a table and a function, and the function's name is not translated. Knex adds the statement, which calls it.
      const [deniedFunction] = /\b(?:set_config|pg_postmaster_start_time)\b(?!\()/.exec(`${message} ${originalMessage}`) ?? []
      if (deniedFunction !== undefined) {
        const grant = `GRANT EXECUTE ON FUNCTION ${deniedFunction} TO <role>`
        return createCheckError(lock, `the transaction's role may not call ${deniedFunction}(). Run: ${grant}. ${SEE_DOCS}`, { cause })
      }
      const remedy = `Grant the role USAGE on the table's schema, and run: GRANT SELECT, UPDATE ON ${table} TO <role>`
      return createCheckError(lock, `the transaction's role lacks privileges on the lock table. ${remedy}. ${SEE_DOCS}`, { cause })
    }
  }
  return cause
}

/** The same for MySQL and MariaDB. */
export function translateMysqlGuardError(cause: unknown, lock: HeldLock, transaction: object, table: string): unknown {
  const has = (...numbers: number[]) => hasMysqlCode(cause, numbers)
  // With `innodb_snapshot_isolation`, MariaDB itself rejects a row that is newer than the snapshot.
  if (has(ER_CHECKREAD)) return createLostError(lock, cause)

  if (has(ER_BAD_DB_ERROR, ER_NO_SUCH_TABLE)) {
    return new LockOptionError('transaction', transaction, `must be on the server that has the table ${table}`, { key: lock.name, cause })
  }

  const lacksPrivileges = has(ER_DBACCESS_DENIED_ERROR, ER_TABLEACCESS_DENIED_ERROR, ER_COLUMNACCESS_DENIED_ERROR)
  if (!lacksPrivileges) return cause
  const remedy = `the transaction's user lacks privileges on the lock table. Run: GRANT SELECT, UPDATE ON ${table} TO <user>`
  return createCheckError(lock, remedy, { cause })
}

/** The transaction is intact, but is read-only, lacks the privilege, or has an isolation level that the binary log cannot record. */
export function isMysqlWriteDenied(error: unknown): boolean {
  return hasMysqlCode(error, [
    ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION,
    ER_TABLEACCESS_DENIED_ERROR,
    ER_COLUMNACCESS_DENIED_ERROR,
    ER_BINLOG_STMT_MODE_AND_ROW_ENGINE,
  ])
}

function hasMysqlCode(error: unknown, numbers: readonly number[]): boolean {
  return getErrorChain(error).some(({ errno, originalCode, code }) => numbers.includes(Number(errno ?? originalCode ?? code)))
}

/** Returns the error and the errors that it wraps, outermost first. */
function getErrorChain(error: unknown, depth = 0): Record<string, unknown>[] {
  if (typeof error !== 'object' || error === null || depth > MAX_ERROR_DEPTH) return []
  const fields = error as Record<string, unknown>
  return [fields, ...NESTED_ERROR_KEYS.flatMap((key) => getErrorChain(fields[key], depth + 1))]
}

/** Reports a failure of the store as a `LockUnavailableError`. */
export function requestFromStore<Result>(lock: HeldLock, reply: Promise<Result>): Promise<Result> {
  return reply.catch((cause: Error) => {
    throw createCheckError(lock, cause.message, { cause })
  })
}

export function createLostError({ name }: HeldLock, cause?: unknown): LockLostError {
  const reason = 'another holder acquired it, or the transaction took its snapshot before the lock was acquired'
  const remedy = 'Roll back and acquire the lock first'
  return new LockLostError(`Lock ${JSON.stringify(name)} does not cover this transaction: ${reason}. ${remedy}`, { key: name, cause })
}

export function createRowSecurityError(lock: HeldLock, table: string): LockUnavailableError {
  // Each role needs a policy, and their names must differ.
  const policy = `CREATE POLICY <role> ON ${table} TO <role> USING (part = 1) WITH CHECK (false)`
  const alternative = 'If the role has such a policy, the transaction took its snapshot before the lock was acquired'
  return createCheckError(lock, `row-level security hides its row from the transaction's role. Run: ${policy}. ${alternative}. ${SEE_DOCS}`)
}

/** @param upgrade names the version of the driver to install */
export function createForeignReplyError(lock: HeldLock, upgrade: string): LockUnavailableError {
  const reason =
    "the transaction's driver returned the result of another query, so the application's own queries may receive wrong rows too"
  const remedy = `Roll back, ${upgrade}, and create a new client`
  return createCheckError(lock, `${reason}. ${remedy}`)
}

export function createCheckError({ name }: HeldLock, reason: string, details?: { cause: unknown }): LockUnavailableError {
  return new LockUnavailableError(`guard() cannot check lock ${JSON.stringify(name)}: ${reason}`, { key: name, ...details })
}
