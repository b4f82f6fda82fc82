/** Creates the errors with which a claim (one acquire call) is rejected. */

import { LockClosedError, LockConflictError, LockOptionError, LockUnavailableError } from '../errors.js'
import { OptionFailure, StoreFailure } from '../store/store.js'
import type { Claim } from './claim.js'

export function createClosedError(name: string): LockClosedError {
  return new LockClosedError(`Failed to acquire lock ${JSON.stringify(name)}: the locksmith was closed`, { key: name })
}

/** @param failure why the last request failed, or undefined if the store has not replied yet */
export function createUnavailableError(name: string, failure: StoreFailure | undefined): LockUnavailableError | LockOptionError {
  if (failure instanceof OptionFailure) return new LockOptionError(failure.option, failure.value, failure.reason)
  const message = `Failed to acquire lock ${JSON.stringify(name)}: ${failure?.message ?? 'no response from the store'}`
  return new LockUnavailableError(message, { key: name, cause: failure })
}

/** The store rejects the request id, because it was canceled earlier. */
export function createCanceledError(name: string): Error {
  return createUnavailableError(name, new StoreFailure('refused', 'the request was canceled'))
}

/** The lock is in use with an incompatible limit. */
export function createLimitConflictError({ name, limit: requestedLimit }: Claim, limit: number): LockConflictError {
  const describe = (value: number) => (value === 0 ? 'as a read lock' : `with the limit ${value}`)
  const reason = `it is in use ${describe(limit)}, but was requested ${describe(requestedLimit)}. Use a different lock name`
  return new LockConflictError(`Failed to acquire lock ${JSON.stringify(name)}: ${reason}`, { key: name })
}

/** The lock's key contains another application's data. */
export function createDataConflictError(name: string, failure: StoreFailure): LockConflictError {
  return new LockConflictError(failure.message, { key: name, cause: failure })
}
