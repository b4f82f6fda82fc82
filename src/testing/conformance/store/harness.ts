/** What the author of a store passes to the suite. */

import type { LockStore } from '../../../memory.js'
import { adaptStore, createView } from '../../../store/deprecated-names.js'

/** A store whose names nobody else uses. */
export interface StoreUnderTest {
  /** The store itself. */
  readonly store: LockStore
  /** A second store for the same locks, as in another process. Default: the same store. */
  readonly peer?: LockStore
  /** Moves the store's clock, and resolves when everything that this causes has happened. Default: real time passes. */
  advance?(ms: number): Promise<void>
  /**
   * Closes everything. The stores may be closed already. There are no holders and waiters left, so you can check here that the store has
   * deleted its data.
   */
  close(): Promise<void>
}

/**
 * How the suite opens a store, and what the store can do. Cases about anything that is left out here are skipped. To save time, use a claim
 * window of some hundred milliseconds and a `waiterLifeMs` of 1,000 to 2,000.
 */
export interface StoreHarness {
  /** Opens a store without any locks. Called for every case. */
  open(): Promise<StoreUnderTest>
  /** After how many ms the store drops a waiter that does not ask. */
  readonly waiterLifeMs?: number
  /** Whether the store notices at once when a waiter's session no longer listens, and skips it. */
  readonly detectsDeadWaiters?: boolean
  /** @deprecated Use `detectsDeadWaiters`. */
  readonly seesWhoIsGone?: boolean
  /** Why the store refuses semaphores with more than one permit. Default: it does not. */
  readonly refusesLimits?: string
  /** Whether a pushed grant may be missing or unusable, so that waiters have to ask every `checkEveryMs`, as they do in a locksmith. */
  readonly polls?: boolean
  /** @deprecated Use `polls`. */
  readonly asksRegularly?: boolean
  /** Whether the store only tells a waiter to ask, instead of sending the grant, as on a Cluster. */
  readonly hintsOnly?: boolean
  /** Whether the store has `forget`, and gives outcomes to claims with `orOutcome`. */
  readonly cachesResults?: boolean
  /** @deprecated Use `cachesResults`. */
  readonly knowsOutcomes?: boolean
  /** Whether the store supports `steal`. */
  readonly canSteal?: boolean
  /** Whether `forceRelease` takes the id of a holder. */
  readonly canReleaseOne?: boolean
  /** Whether the store supports `downgrade`. */
  readonly canDowngrade?: boolean
  /** Whether claims on one semaphore may name different limits, as while a new limit is deployed. If not, the store may reply `conflict`. */
  readonly canChangeLimit?: boolean
  /** Whether the store has `knowsDeath`. */
  readonly detectsProcessExit?: boolean
  /** @deprecated Use `detectsProcessExit`. */
  readonly knowsDeath?: boolean
  /** Sets the date of the store's server `aheadMs` ahead of the right one. 0 corrects it. */
  setClock?(aheadMs: number): Promise<void>
  /** Makes the server refuse everything that needs more memory, until the function that it resolves to is called. */
  fillMemory?(): Promise<() => Promise<void>>
}

/** Returns a view of the harness, and of the stores that it opens, that also accepts deprecated names. */
export function adaptHarness(harness: StoreHarness): StoreHarness {
  return createView(harness, 'harness', {
    async open() {
      const opened = await harness.open()
      const store = adaptStore(opened.store)
      return createView(opened, undefined, { store, peer: opened.peer ? adaptStore(opened.peer) : store })
    },
  })
}
