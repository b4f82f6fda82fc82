/**
 * Recognizes the error that PostgreSQL raises, at the isolation levels REPEATABLE READ and SERIALIZABLE, when a transaction tries to lock a
 * row that was updated after it began.
 */

/** SQLSTATE of a serialization failure. */
const SERIALIZATION_FAILURE = '40001'

/** The properties under which TypeORM, Drizzle and Prisma nest the server's error, sometimes several levels deep. */
const NESTED_ERROR_KEYS = ['driverError', 'cause', 'meta', 'driverAdapterError'] as const

/**
 * SERIALIZABLE raises the same SQLSTATE for read/write dependencies between transactions. These are unrelated to the lock, and the
 * transaction can be retried. The error's detail is never localized; Prisma exposes only the message.
 */
const DEPENDENCY_CONFLICT = /^Reason code: |read\/write dependencies/

/** No library nests errors deeper. The limit is needed because an error may be its own cause. */
const MAX_ERROR_DEPTH = 5

/** Whether the statement failed to lock a row because it was updated after the transaction began. */
export function isConcurrentUpdateError(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > MAX_ERROR_DEPTH) return false
  const { code, originalCode, detail, message, originalMessage } = error as Record<string, unknown>
  if (code === SERIALIZATION_FAILURE || originalCode === SERIALIZATION_FAILURE)
    return ![detail, message, originalMessage].some((text) => DEPENDENCY_CONFLICT.test(String(text)))
  return NESTED_ERROR_KEYS.some((key) => isConcurrentUpdateError((error as Record<string, unknown>)[key], depth + 1))
}
