/** The errors of claims that are not granted. */

import { LockClosedError, LockConflictError, LockOptionError, LockUnavailableError } from '../errors.js'
import { OptionFailure, StoreFailure } from '../store/store.js'
import type { Claim } from './claim.js'

export function createClosedError(name: string): LockClosedError {
  return new LockClosedError(`the locksmith was closed; ${JSON.stringify(name)} was not acquired`, { key: name })
}

/** @param problem why the last request failed. Undefined: there was no answer yet */
export function createUnavailableError(name: string, problem: StoreFailure | undefined): LockUnavailableError | LockOptionError {
  if (problem instanceof OptionFailure) return new LockOptionError(problem.option, problem.value, problem.reason)
  const message = `the lock ${JSON.stringify(name)} could not be asked for: ${problem?.message ?? 'no answer'}`
  return new LockUnavailableError(message, { key: name, cause: problem })
}

/** The server refuses the claim's id, because it was withdrawn before. */
export function createCanceledError(name: string): Error {
  return createUnavailableError(name, new StoreFailure('refused', 'the request was withdrawn'))
}

/** The name is in use with another limit. */
export function createLimitConflictError({ name, limit: asked }: Claim, limit: number): LockConflictError {
  const now = limit === 0 ? 'without a limit (by readers)' : `with the limit ${limit}`
  const wanted = asked === 0 ? 'without a limit (as a reader)' : `with the limit ${asked}`
  return new LockConflictError(`the name ${JSON.stringify(name)} is in use ${now}; it was asked for ${wanted}`, { key: name })
}

/** Other data is where the lock should be. */
export function createDataConflictError(name: string, failure: StoreFailure): LockConflictError {
  return new LockConflictError(failure.message, { key: name, cause: failure })
}
