/** For `guard()` of `halocksmith/fence`: says which row of the database tells whether a lock is still held. */

import { LockOptionError } from '../errors.js'
import type { Lease } from '../lease/lease.js'
import type { GuardRow, LockStore } from '../store/store.js'

/**
 * The method of a lock that says it. All copies of this library share this symbol, because a program may have the lock from one of them and `guard()`
 * from another.
 */
export const GUARDED = Symbol.for('halocksmith.guarded')

/** The lock is still held while the row's number is not larger than the token. */
export interface GuardedName extends GuardRow {
  /** The token of this name alone. A lock on several names has a larger one, and the token of a later holder could lie between the two. */
  readonly fencingToken: number
}

/**
 * @returns undefined: the store has no such row
 * @throws LockOptionError the lock is a semaphore with a limit above 1
 */
export function guardedName({ tenure, terms, fencingToken }: Lease, store: LockStore): GuardedName | undefined {
  const { mode, limit } = tenure.asked
  if (mode === 'counted' && limit > 1) {
    throw new LockOptionError(
      'lock',
      limit,
      "can't guard a transaction if it is a semaphore with a limit above 1: several hold it at once",
      {
        key: terms.name,
      },
    )
  }
  const row = store.guardRow?.(terms.name)
  return row && { ...row, fencingToken }
}
