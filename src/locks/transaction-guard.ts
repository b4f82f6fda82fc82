/** For `guard()` of `halocksmith/fence`: says which row of the database tells whether a lock is still held. */

import { LockOptionError } from '../errors.js'
import type { Lease } from '../lease/lease.js'
import type { LockableRow } from '../store/postgres/lock-table.js'
import { type GuardRow, type LockStore, StoreFailure } from '../store/store.js'
import { sleep } from '../util/async/timeout.js'
import { createKeepAliveToggle } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'

/** How often to check whether a guarded transaction has ended. */
const POLL_MS = 20
/** How long a downgrade waits for that. */
const DOWNGRADE_WAIT_MS = 5_000

/**
 * The method of a lock that says it. All copies of this library share this symbol, because a program may have the lock from one of them and `guard()`
 * from another.
 */
export const GUARDED = Symbol.for('halocksmith.guarded')

/** The lock is still held while the row's number is not larger than the token. */
export interface GuardTarget extends GuardRow {
  /**
   * The token that the database granted. A lock on several names has a larger one, and so has a lock after a local handoff; the token of a
   * later holder could lie between the two.
   */
  readonly fencingToken: number
  /** Tells `guard()` that this lock has disabled its local handoff. Locks of earlier versions do not. */
  readonly isSealed: true
}

/**
 * Disables the local handoff, because only the database knows when the transaction ends.
 *
 * @returns undefined: the store has no such row
 * @throws LockOptionError the lock is a semaphore with a limit above 1
 */
export function prepareGuardTarget({ sharedGrant: tenure, terms }: Lease, store: LockStore): GuardTarget | undefined {
  const { mode, limit } = tenure.request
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
  if (row === undefined) return undefined
  tenure.disableHandoff()
  return { table: row.table, key: row.key, fencingToken: tenure.firstToken, isSealed: true }
}

/**
 * Waits until no transaction guards the name. The database checks this by itself only when it grants the name to a new holder.
 *
 * @param shouldWait called after each check that found a transaction
 * @returns false: a transaction still guards the name
 * @throws StoreFailure the database did not answer
 */
export async function waitUntilUnguarded(row: LockableRow | undefined, clock: Clock, shouldWait: () => boolean): Promise<boolean> {
  const keepAlive = createKeepAliveToggle()
  keepAlive(true)
  try {
    while (await row?.isLocked?.()) {
      if (!shouldWait()) return false
      await sleep(clock, POLL_MS)
    }
    return true
  } finally {
    keepAlive(false)
  }
}

/** For a downgrade: readers must not enter before the writer's commit. @throws StoreFailure the transaction stays open */
export async function waitForWriterCommit(row: LockableRow, clock: Clock): Promise<void> {
  const untilMs = clock.now() + DOWNGRADE_WAIT_MS
  if (await waitUntilUnguarded(row, clock, () => clock.now() < untilMs)) return
  throw new StoreFailure('refused', 'a transaction that called guard() is still open. Commit it before you call downgrade()')
}
