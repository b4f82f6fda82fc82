/** Translates the failures of a store into the errors that the application receives. */

import { LockConflictError, type LockError, LockOptionError, LockUnavailableError } from '../errors.js'
import { OptionFailure, StoreFailure } from '../store/store.js'

/** Selects the error class by the kind of failure. `message` applies unless the failure is an unsupported option or a data conflict. */
export function toLockError(cause: unknown, message: string, key: string | undefined): LockError {
  if (cause instanceof OptionFailure) return new LockOptionError(cause.option, cause.value, cause.reason)
  if (cause instanceof StoreFailure && cause.kind === 'conflict') return new LockConflictError(cause.message, { key, cause })
  return new LockUnavailableError(message, { key, cause })
}

/** Creates the error for a failed operation on a held lock. Its class does not depend on the kind of failure. */
export function toUnavailableError(cause: unknown, operation: string, key: string, suffix = ''): LockUnavailableError {
  const reason = cause instanceof StoreFailure ? cause.message : String(cause)
  return new LockUnavailableError(`Failed to ${operation} lock ${JSON.stringify(key)}: ${reason}${suffix}`, { key, cause })
}
