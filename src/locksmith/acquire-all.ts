/** Acquires several names as one lock, all or nothing. Used for acquire calls with multiple names or with the `reentrant` option. */

import { LockUnavailableError } from '../errors.js'
import type { ManagedLock, ReleaseOutcome } from '../locks/held-lock.js'
import { acquisitionOrder, MultiHeldLock } from '../locks/multi-held-lock.js'
import type { Clock } from '../util/time/clock.js'
import { getLockParts, isReleasedOrLost } from './section/lock-context.js'

/** The lock on a single name. */
interface LockPart extends ManagedLock {
  raiseToken(fencingToken: number): void
  releaseUnused(): Promise<ReleaseOutcome>
}

interface AcquireSteps {
  /** Resolves to null if the name is busy, and to undefined to leave it to `acquireRest`. */
  acquireOne(name: string, waitMs: number, acquired: readonly LockPart[]): Promise<LockPart | null | undefined>
  acquireRest?(names: readonly string[], waitMs: number): Promise<ManagedLock | null>
  /** Produces the result or error if `acquireOne` found a name busy. Called after the rollback. */
  onBusy(name: string): Promise<never> | null
}

/** Acquires the names one by one in the global order, within a total of `waitMs`. Releases all of them if one cannot be acquired. */
export async function acquireAll(names: readonly string[], waitMs: number, clock: Clock, steps: AcquireSteps): Promise<ManagedLock | null> {
  const deadlineMs = clock.now() + waitMs
  const remainingMs = () => (waitMs === 0 ? 0 : Math.max(0, Math.ceil(deadlineMs - clock.now())))
  const parts: LockPart[] = []
  const deferred: string[] = []
  const rollBack = () => Promise.allSettled(parts.map((part) => part.releaseUnused()))
  try {
    for (const name of acquisitionOrder(names)) {
      const part = await steps.acquireOne(name, remainingMs(), parts)
      if (part === null) return rollBack().then(() => steps.onBusy(name))
      if (part === undefined) deferred.push(name)
      else parts.push(part)
    }
    if (steps.acquireRest !== undefined && deferred.length > 0) {
      const rest = await steps.acquireRest(deferred, remainingMs())
      if (rest === null) return rollBack().then(() => null)
      if (parts.length === 0) return rest
      parts.push(...(getLockParts(rest) as LockPart[]))
    }
    const lost = parts.find(isReleasedOrLost)
    if (lost === undefined) return combineLocks(parts)
    const message = `Failed to acquire lock ${JSON.stringify(names.join(', '))}: ${JSON.stringify(lost.name)} was lost while waiting for the other names`
    throw new LockUnavailableError(message, { key: lost.name, cause: lost.signal.reason })
  } catch (error) {
    await rollBack()
    throw error
  }
}

/** Combines locks into one. All parts get the highest token, so that later holders of each name get a higher one. */
export function combineLocks(parts: readonly LockPart[]): ManagedLock {
  if (parts.length === 1) return parts[0] as LockPart
  const combined = new MultiHeldLock(parts)
  const { fencingToken } = combined
  for (const part of parts) part.raiseToken(fencingToken)
  return combined
}
