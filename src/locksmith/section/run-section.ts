/** Critical sections: functions that run while a lock is held. */

import { LockLostError, LockOptionError, LockUnavailableError } from '../../errors.js'
import { publish } from '../../events.js'
import type { ManagedLock, ReleaseOutcome } from '../../locks/held-lock.js'
import type { CriticalSection } from '../../locks/lock-definition.js'

export function checkCallback(fn: unknown): void {
  if (typeof fn !== 'function') throw new LockOptionError('fn', fn, 'must be a function')
}

/** How a section ended: with a result, or with an error. */
export type SectionCompletion = { readonly value: unknown } | { readonly error: unknown }

/**
 * Runs `fn` and then releases the lock. A problem at the release never hides the result or the error of `fn`.
 *
 * @param release default: releases the lock, unless `serialize()` has passed it on
 */
export async function runSection<L extends ManagedLock, T>(
  lock: L,
  fn: CriticalSection<T>,
  release: (ending: SectionCompletion) => Promise<ReleaseOutcome> = () => lock.releaseUnlessDetached(),
): Promise<T> {
  let value: T
  try {
    value = await fn(lock)
  } catch (error) {
    attach(error, await releaseProblem(lock, release({ error })))
    throw error
  }
  const problem = await releaseProblem(lock, release({ value }))
  if (problem !== undefined) publish('halocksmith:warning', { name: lock.name, code: problem.code, message: problem.message })
  return value
}

/** Returns what was wrong with a release, and never throws. */
async function releaseProblem(
  lock: ManagedLock,
  release: Promise<ReleaseOutcome>,
): Promise<LockLostError | LockUnavailableError | undefined> {
  try {
    const outcome = await release
    // If the section released the lock itself, it has had the answer.
    if (outcome.released || outcome.reason === 'already released') return undefined
    const message = `the lock ${JSON.stringify(lock.name)} had been lost when it was released`
    return new LockLostError(message, { key: lock.name, cause: lock.signal.reason })
  } catch (error) {
    if (error instanceof LockUnavailableError) return error
    return new LockUnavailableError(`the lock ${JSON.stringify(lock.name)} could not be released`, { key: lock.name, cause: error })
  }
}

/** Attaches a problem at the release to the caller's error, if that is possible. */
function attach(error: unknown, problem: Error | undefined): void {
  if (problem === undefined || typeof error !== 'object' || error === null) return
  try {
    Object.defineProperty(error, 'releaseError', { value: problem, configurable: true, writable: true })
  } catch {
    // The error is frozen, or has a property with this name.
  }
}
