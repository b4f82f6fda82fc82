/** Creates the errors with which a claim (one acquire call) is rejected. */

import { LockClosedError, LockConflictError, LockOptionError, LockUnavailableError } from '../errors.js'
import { OptionFailure, StoreFailure } from '../store/store.js'
import type { Claim } from './claim.js'

export function createClosedError(name: string): LockClosedError {
  return new LockClosedError(`the locksmith was closed; ${JSON.stringify(name)} was not acquired`, { key: name })
}

/** @param failure why the last request failed, or undefined if the store has not replied yet */
export function createUnavailableError(name: string, failure: StoreFailure | undefined): LockUnavailableError | LockOptionError {
  if (failure instanceof OptionFailure) return new LockOptionError(failure.option, failure.value, failure.reason)
  const message = `the lock ${JSON.stringify(name)} could not be asked for: ${failure?.message ?? 'no answer'}`
  return new LockUnavailableError(message, { key: name, cause: failure })
}

/** The store rejects the request id, because it was canceled earlier. */
export function createCanceledError(name: string): Error {
  return createUnavailableError(name, new StoreFailure('refused', 'the request was withdrawn'))
}

/** The lock is in use with an incompatible limit. */
export function createLimitConflictError({ name, limit: requestedLimit }: Claim, limit: number): LockConflictError {
  const current = limit === 0 ? 'without a limit (by readers)' : `with the limit ${limit}`
  const requested = requestedLimit === 0 ? 'without a limit (as a reader)' : `with the limit ${requestedLimit}`
  return new LockConflictError(`the name ${JSON.stringify(name)} is in use ${current}; it was asked for ${requested}`, { key: name })
}

/** The lock's key contains another application's data. */
export function createDataConflictError(name: string, failure: StoreFailure): LockConflictError {
  return new LockConflictError(failure.message, { key: name, cause: failure })
}
