/** Acquires several names as one lock, all or nothing. Used for acquire calls with multiple names or with the `reentrant` option. */

import { createStoreError } from '../acquire/acquire-errors.js'
import type { WaitOptions } from '../acquire/claim.js'
import { isResponding } from '../acquire/wait-timeouts.js'
import { LockUnavailableError } from '../errors.js'
import type { SessionContext } from '../lease/session-context.js'
import type { ManagedLock, ReleaseOutcome } from '../locks/held-lock.js'
import { acquisitionOrder, combineLocks } from '../locks/multi-held-lock.js'
import { StoreFailure } from '../store/store.js'
import { backoff } from '../util/async/backoff.js'
import { sleep, waitAtMost } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Clock } from '../util/time/clock.js'
import { MIN_CONFIRMATION_MS, waitForConfirmation } from './confirmation.js'
import { releaseContextStorage, retainContextStorage } from './section/context-storage.js'
import { getLockParts, isReleasedOrLost } from './section/lock-context.js'

const getRetryDelayMs = backoff({ baseMs: 25, maxMs: 500, jitter: [0.5, 1] })
/** Releases that take longer continue in the background. This wait therefore gets no grace time after a pause of the process. */
const ROLLBACK_WAIT_MS = 1_000

/** The lock on a single name. */
export interface LockPart extends ManagedLock {
  raiseToken(fencingToken: number): Promise<void>
  releaseUnused(): Promise<ReleaseOutcome>
  /** See `lease/start-renewal.ts`. A name that is shared with an enclosing holder lacks this method. */
  renewUntilStart?(): (() => Promise<unknown>) | undefined
}

interface AcquireSteps {
  /** Resolves to null if the name is busy, and to undefined to leave it to `acquireRest`. */
  acquireOne(name: string, waitMs: number, acquired: readonly LockPart[]): Promise<LockPart | null | undefined>
  acquireRest?(names: readonly string[], waitMs: number): Promise<ManagedLock | null>
  /** Returns further locks that must get the same token. */
  getLinkedLocks?(): readonly LockPart[]
  /** Called after the last request. Throws if the lock must no longer be returned. */
  assertOpen?(): void
  /** Produces the result or error if `acquireOne` found a name busy. Called after the rollback. */
  onBusy(name: string): Promise<never> | null
}

interface Wait {
  readonly clock: Clock
  readonly signal: AbortSignal | undefined
  remainingMs(): number
}

/**
 * Acquires the names one by one in the global order, within a total of `waitMs`. Releases all of them if one cannot be acquired.
 *
 * The lock gets the largest token of its parts. The store must confirm that token for the other names first: it may have lost one of them
 * in the meantime, and granted it to another holder with the same or a smaller token.
 */
export async function acquireAll(
  names: readonly string[],
  options: WaitOptions,
  context: SessionContext,
  steps: AcquireSteps,
): Promise<ManagedLock | null> {
  const { waitMs, signal } = options
  const { store, clock } = context
  const deadlineMs = clock.now() + waitMs
  // A single attempt has no time to spend, so it need not read the clock.
  const remainingMs = () => (waitMs === 0 ? 0 : Math.max(0, Math.ceil(deadlineMs - clock.now())))
  // After the deadline, a name gets 1 ms instead of 0, because 0 means a single attempt, which has no deadline.
  const nextWaitMs = () => Math.max(Math.min(1, waitMs), remainingMs())

  const parts: LockPart[] = []
  const deferred: string[] = []
  // A lease of fixed length could expire during the wait for the other names, so it is renewed until all are acquired.
  const renewals: (() => Promise<unknown>)[] = []
  const stopRenewals = () => Promise.all(renewals.splice(0).map((stop) => stop()))
  const releaseAll = () => Promise.allSettled([...parts.map((part) => part.releaseUnused()), stopRenewals()])
  const rollBack = () => waitAtMost(ROLLBACK_WAIT_MS, clock, releaseAll(), 0)

  // For deadlock detection, the names acquired so far enclose the claim for the next one.
  retainContextStorage()
  try {
    for (const name of acquisitionOrder(names)) {
      const part = await steps.acquireOne(name, nextWaitMs(), parts)
      if (part === null) return rollBack().then(() => steps.onBusy(name))
      if (part === undefined) {
        deferred.push(name)
      } else {
        parts.push(part)
      }

      const stopRenewal = part?.renewUntilStart?.()
      if (stopRenewal !== undefined) renewals.push(stopRenewal)
    }

    if (steps.acquireRest !== undefined && deferred.length > 0) {
      const rest = await steps.acquireRest(deferred, nextWaitMs())
      if (rest === null) return rollBack().then(() => null)
      // If all names were deferred, `rest` is the whole lock, and its own acquisition has made the checks below.
      if (parts.length === 0) return rest
      parts.push(...(getLockParts(rest) as LockPart[]))
    }

    const fencingToken = Math.max(...parts.map((part) => part.fencingToken))
    const locks = [...parts, ...(steps.getLinkedLocks?.() ?? [])]
    const raising = Promise.all([raiseTokens(locks, fencingToken, { clock, signal, remainingMs }), stopRenewals()]).then(() => true)
    const key = names.join(', ')
    const untilMs = Math.max(deadlineMs, clock.now() + MIN_CONFIRMATION_MS)
    const isConfirmed = await waitForConfirmation(raising, key, untilMs, options, context).finally(steps.assertOpen)
    if (!isConfirmed) {
      if (!isResponding(store, clock.now())) throw createStoreError(key, store.lastError)
      // The store is only slow, so the call ends like any other whose wait has timed out.
      return rollBack().then(() => steps.onBusy(names[0] as string))
    }

    const lost = parts.find(isReleasedOrLost)
    if (lost === undefined) return combineLocks(parts)
    const message = `Failed to acquire lock ${JSON.stringify(key)}: ${JSON.stringify(lost.name)} was lost while waiting for the other names`
    throw new LockUnavailableError(message, { key: lost.name, cause: lost.signal.reason })
  } catch (error) {
    await rollBack()
    throw error
  } finally {
    releaseContextStorage()
  }
}

/** Gives all locks the same token, and retries while the store is unreachable. Skips locks that are no longer held. */
async function raiseTokens(locks: readonly LockPart[], fencingToken: number, { clock, signal, remainingMs }: Wait): Promise<void> {
  for (let attempt = 0; !signal?.aborted; attempt++) {
    try {
      await Promise.all(locks.map((lock) => lock.raiseToken(fencingToken)))
      return
    } catch (error) {
      const { cause } = error as Error
      const isUnreachable = cause instanceof StoreFailure && cause.kind === 'unreachable'
      if (!isUnreachable || remainingMs() === 0) throw error
      await withProcessAlive(() => sleep(clock, Math.min(getRetryDelayMs(attempt), remainingMs())))
    }
  }
}
