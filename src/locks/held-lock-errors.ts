/** Creates the errors thrown by the methods of a held lock. */

import { LockConflictError, LockLostError } from '../errors.js'
import type { LeaseState } from '../lease/lease.js'
import { StoreFailure } from '../store/store.js'

export function createNotHeldError(name: string, state: LeaseState): LockLostError {
  const status =
    state === 'released' ? 'was released' : 'may have been lost while this machine was paused, and the server has not answered yet'
  return new LockLostError(`the lock ${JSON.stringify(name)} ${status}`, { key: name })
}

export function createDowngradeConflictError(name: string, limit: number): LockConflictError {
  return new LockConflictError(`others use the name ${JSON.stringify(name)} with the limit ${limit}: it can't have readers`, { key: name })
}

export function describeError(error: unknown): string {
  return error instanceof StoreFailure ? error.message : String(error)
}
