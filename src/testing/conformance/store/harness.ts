/** The interface between the store conformance suite and the store under test. */

import type { LockStore } from '../../../memory.js'
import type { RecordBackend } from '../../../store/index.js'

/** An opened store for one test case. No other code may use its locks. */
export interface StoreUnderTest {
  /** The store under test. If it does not use `performance.now()`, it exposes its clock as `clock`. */
  readonly store: LockStore
  /** A second store instance for the same locks, as in another process. Required if instances share a server. Defaults to `store`. */
  readonly peer?: LockStore
  /** Advances the store's clock, and resolves once all effects have occurred. Without this method, the suite waits in real time. */
  advance?(ms: number): Promise<void>
  /**
   * Closes the stores, which may already be closed, and all other resources. No holders or waiters remain at this point, so this method can
   * assert that the store has deleted its data.
   */
  close(): Promise<void>
}

/**
 * Opens the store under test and declares its capabilities. Cases for undeclared capabilities are skipped. For a fast run, configure the
 * store with a `claimWindowMs` of a few hundred and a `waiterLifeMs` of 1,000 to 2,000. They must last at least 8 and 50 round
 * trips.
 */
export interface StoreHarness {
  /** Opens an empty store. Called for every case. */
  open(): Promise<StoreUnderTest>
  /** After how many milliseconds the store removes a waiter that does not poll. */
  readonly waiterLifeMs?: number
  /** Whether the store immediately detects that a waiter's session has unsubscribed, and skips that waiter. */
  readonly detectsDeadWaiters?: boolean
  /** If the store rejects semaphores with more than one permit, the reason. The semaphore cases are then skipped. */
  readonly refusesLimits?: string
  /** Whether a pushed grant may be missing or unusable, so that waiters must poll every `checkEveryMs`, as a locksmith does. */
  readonly polls?: boolean
  /** Whether the store only notifies a waiter to poll instead of pushing the grant, as on Redis Cluster. */
  readonly hintsOnly?: boolean
  /** Whether the store has `forget()` and returns cached results to requests with `acceptCachedResult`. */
  readonly cachesResults?: boolean
  /** Whether the store supports `steal`. */
  readonly canSteal?: boolean
  /** Whether `forceRelease()` accepts the id of a holder. */
  readonly canReleaseOne?: boolean
  /** Whether the store supports `downgrade`. */
  readonly canDowngrade?: boolean
  /** Whether the store supports `replacePermits`. */
  readonly canReplacePermits?: boolean
  /** Whether requests for one semaphore may use different limits, as during a deployment. If not, the store may reply `conflict`. */
  readonly canChangeLimit?: boolean
  /** Whether the store sets `detectsProcessExit`. */
  readonly detectsProcessExit?: boolean
  /** Sets the server's wall clock `aheadMs` milliseconds ahead of the actual time. 0 resets it. */
  setClock?(aheadMs: number): Promise<void>
  /** Simulates a server that is out of memory and rejects writes that need more. Resolves to a function that ends the condition. */
  fillMemory?(): Promise<() => Promise<void>>
  /**
   * For a store of `createRecordStore()`: creates a backend, always on the same database. This adds the `backend` cases, which call it
   * directly and close it. Their records have random keys, and expire within ten minutes.
   */
  openBackend?(): RecordBackend | Promise<RecordBackend>
}
