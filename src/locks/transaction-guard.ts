/** Supports `guard()` from `halocksmith/fence`, which ties a transaction to a lock: finds the row that shows if the lock is held. */

import { LockOptionError } from '../errors.js'
import type { LeaseHandle } from '../lease/lease-handle.js'
import { toCommitKey } from '../store/commit-key.js'
import { type GuardRow, type LockStore, StoreFailure } from '../store/store.js'
import { sleep } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'

/** How often to check whether a guarded transaction has finished. */
const POLL_MS = 20
/** How long a downgrade waits for a guarded transaction. */
const DOWNGRADE_WAIT_MS = 5_000

/**
 * The key of the lock method that returns its {@link GuardTarget}. A registered symbol, because the lock and `guard()` may come from
 * different copies of this package.
 */
export const GUARDED = Symbol.for('halocksmith.guarded')

/** The lock is still held while the row's `number` column is not larger than the token. */
export interface GuardTarget extends GuardRow {
  /**
   * The token that the database granted. The holder's own token is larger after a local handoff or for a lock on several names, and the
   * token of a later holder could lie between the two.
   */
  readonly fencingToken: number
  /** The holder's id in the store. */
  readonly id: string
  /** No earlier call has guarded this handle, whose grant is exclusive. */
  readonly isFirstOfGrant: boolean
  /** Another process may guard this grant too. */
  readonly isTransferred: boolean
  /** See {@link toCommitKey}. */
  readonly commitKey: string
  /** Tells `guard()`, which may come from another installed copy, that this lock has disabled local handoff. */
  readonly isSealed: true
  /** Makes the database grant every later lock of the store. */
  disableAllHandoffs(): void
}

const guardedHandles = new WeakSet<object>()

/** The stores whose locks have guarded a REPEATABLE READ or SERIALIZABLE transaction. */
const storesWithoutHandoff = new WeakSet<LockStore>()

/** Whether `guard()` has disabled local handoff for all locks of the store. */
export function areHandoffsDisabled(store: LockStore): boolean {
  return storesWithoutHandoff.has(store)
}

/**
 * Disables local handoff, because only the database knows when the transaction finishes.
 *
 * @returns undefined if the store has no guard row
 * @throws LockOptionError if the lock is a semaphore with a limit above 1
 */
export function prepareGuardTarget(handle: LeaseHandle, store: LockStore): GuardTarget | undefined {
  const { sharedGrant, terms, belongsTo } = handle.lease
  const { mode, limit } = sharedGrant.request
  if (mode === 'counted' && limit > 1) {
    const reason = 'cannot guard a transaction: a semaphore with a limit above 1 has several concurrent holders'
    throw new LockOptionError('lock', limit, reason, { key: terms.name })
  }
  const row = store.guardRow?.(terms.name)
  if (row === undefined) return undefined
  sharedGrant.disableHandoff()
  const isFirstOfGrant = mode === 'exclusive' && !guardedHandles.has(handle)
  guardedHandles.add(handle)
  return {
    ...row,
    isFirstOfGrant,
    isTransferred: belongsTo !== 'process' || sharedGrant.isRestored,
    commitKey: toCommitKey(row.key),
    id: sharedGrant.id,
    fencingToken: handle.isRestored ? handle.grantedToken : sharedGrant.firstToken,
    isSealed: true,
    disableAllHandoffs: () => void storesWithoutHandoff.add(store),
  }
}

/**
 * Waits until no transaction guards the lock. The database enforces this itself only when it grants the lock to a new holder.
 *
 * @param shouldWait called after each check that found a transaction
 * @returns false if a transaction still guards the lock
 * @throws StoreFailure if the database did not respond
 */
export function waitUntilUnguarded(row: GuardRow | undefined, clock: Clock, shouldWait: () => boolean): Promise<boolean> {
  return withProcessAlive(async () => {
    while (await row?.isLocked?.()) {
      if (!shouldWait()) return false
      await sleep(clock, POLL_MS)
    }
    return true
  })
}

/** For a downgrade: readers must not be admitted before the writer commits. @throws StoreFailure if the transaction stays open */
export async function waitForWriterCommit(row: GuardRow, clock: Clock): Promise<void> {
  const untilMs = clock.now() + DOWNGRADE_WAIT_MS
  if (await waitUntilUnguarded(row, clock, () => clock.now() < untilMs)) return
  throw new StoreFailure('refused', 'a transaction that called guard() is still open. Commit it before calling downgrade()')
}
