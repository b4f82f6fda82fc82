/**
 * Recognizes the error by which PostgreSQL says that a row was written after the transaction began. At the isolation levels REPEATABLE READ
 * and SERIALIZABLE it gives this error when the transaction wants to lock the row.
 */

/** SQLSTATE of a serialization failure. */
const SERIALIZATION_FAILURE = '40001'

/** The properties in which TypeORM, Drizzle and Prisma keep the server's own error, some of them nested. */
const WITHIN = ['driverError', 'cause', 'meta', 'driverAdapterError'] as const

/**
 * With SERIALIZABLE, the server gives the same error to transactions that can't both commit, whatever they wrote. That has nothing to do
 * with the lock, and the transaction can be repeated. The detail is never translated; Prisma has only the message.
 */
const OF_OTHERS = /^Reason code: |read\/write dependencies/

/** No library nests errors deeper. An error may be its own cause. */
const MOST_WITHIN = 5

/** Whether a row that the statement wanted to lock was written since the transaction began. */
export function isConcurrentUpdateError(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > MOST_WITHIN) return false
  const { code, originalCode, detail, message, originalMessage } = error as Record<string, unknown>
  if (code === SERIALIZATION_FAILURE || originalCode === SERIALIZATION_FAILURE)
    return ![detail, message, originalMessage].some((text) => OF_OTHERS.test(String(text)))
  return WITHIN.some((member) => isConcurrentUpdateError((error as Record<string, unknown>)[member], depth + 1))
}
