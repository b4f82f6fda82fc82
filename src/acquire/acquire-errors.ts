/** Creates the errors with which a claim (one acquire call) is rejected. */

import { LockClosedError, LockConflictError, LockTimeoutError } from '../errors.js'
import { toLockError } from '../lease/store-errors.js'
import { ContentionFailure, StoreFailure } from '../store/store.js'
import type { Claim } from './claim.js'

export function createClosedError(name: string): LockClosedError {
  const remedy = 'close() rejects all requests, also those of running callbacks during drainMs. Await the work first, then call close()'
  return new LockClosedError(`Failed to acquire lock ${JSON.stringify(name)}: the locksmith was closed. ${remedy}`, { key: name })
}

/** @param failure why the last request failed, or undefined if the store has not replied yet */
export function createStoreError(name: string, failure: StoreFailure | undefined): Error {
  const message = `Failed to acquire lock ${JSON.stringify(name)}: ${failure?.message ?? 'no response from the store'}`
  return failure instanceof ContentionFailure
    ? new LockTimeoutError(message, { key: name, cause: failure })
    : toLockError(failure, message, name)
}

/** The store rejects the request id, because it was canceled earlier. */
export function createCanceledError(name: string): Error {
  return createStoreError(name, new StoreFailure('refused', 'the request was canceled'))
}

/** The lock is in use with an incompatible limit. */
export function createLimitConflictError({ name, limit: requestedLimit }: Claim, limit: number): LockConflictError {
  const describe = (value: number) => (value === 0 ? 'as a read lock' : `with the limit ${value}`)
  const reason = `it is in use ${describe(limit)}, but was requested ${describe(requestedLimit)}. Use a different lock name`
  return new LockConflictError(`Failed to acquire lock ${JSON.stringify(name)}: ${reason}`, { key: name })
}
