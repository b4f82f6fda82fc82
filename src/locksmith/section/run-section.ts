/** Runs a critical section: a callback that runs under a lock, which is released afterward. */

import { LockLostError, LockOptionError, LockUnavailableError } from '../../errors.js'
import { publish } from '../../events.js'
import type { ManagedLock, ReleaseOutcome } from '../../locks/held-lock.js'
import type { CriticalSection } from '../../locks/lock-definition.js'

export function checkCallback(fn: unknown): void {
  if (typeof fn !== 'function') throw new LockOptionError('fn', fn, 'must be a function')
}

export type SectionCompletion = { readonly value: unknown } | { readonly error: unknown }

/** Runs `fn`, then releases the lock, by default unless `serialize()` has transferred it. A failed release never masks `fn`'s outcome. */
export async function runSection<L extends ManagedLock, T>(
  lock: L,
  fn: CriticalSection<T>,
  release: (completion: SectionCompletion) => Promise<ReleaseOutcome> = () => lock.releaseUnlessDetached(),
): Promise<T> {
  let value: T
  try {
    value = await fn(lock)
  } catch (error) {
    attachReleaseError(error, await getReleaseError(lock, release({ error })))
    throw error
  }
  const releaseError = await getReleaseError(lock, release({ value }))
  if (releaseError !== undefined)
    publish('halocksmith:warning', { name: lock.name, code: releaseError.code, message: releaseError.message })
  return value
}

/** Resolves to the error of a release, if any. Never rejects. */
async function getReleaseError(
  lock: ManagedLock,
  release: Promise<ReleaseOutcome>,
): Promise<LockLostError | LockUnavailableError | undefined> {
  try {
    const result = await release
    // A section that released the lock itself has already seen the result.
    if (result.released || result.reason === 'already released') return undefined
    const message = `Lock ${JSON.stringify(lock.name)} was lost before it was released`
    return new LockLostError(message, { key: lock.name, cause: lock.signal.reason })
  } catch (error) {
    if (error instanceof LockUnavailableError) return error
    return new LockUnavailableError(`Failed to release lock ${JSON.stringify(lock.name)}`, { key: lock.name, cause: error })
  }
}

function attachReleaseError(error: unknown, releaseError: Error | undefined): void {
  if (releaseError === undefined || typeof error !== 'object' || error === null) return
  try {
    Object.defineProperty(error, 'releaseError', { value: releaseError, configurable: true, writable: true })
  } catch {
    // The error is frozen, or already has a non-configurable property with this name.
  }
}
