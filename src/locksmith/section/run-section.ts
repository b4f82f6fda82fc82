/** Runs a critical section: a callback that runs under a lock, which is released afterward. */

import { checkCallbackResult } from '../../checks.js'
import { type LockLostError, LockUnavailableError } from '../../errors.js'
import type { ManagedLock, ReleaseOutcome } from '../../locks/held-lock.js'
import type { CriticalSection } from '../../locks/lock-definition.js'
import { createLossError, shouldThrowLoss, warnOfLoss } from '../../locks/loss-report.js'
import { releaseContextStorage, retainContextStorage } from './context-storage.js'

export type SectionCompletion = { readonly value: unknown } | { readonly error: unknown }

/** Why the lock was not released normally. */
type ReleaseFailure = 'lost' | LockUnavailableError

/**
 * Runs `fn`, then releases the lock, by default unless `serialize()` has transferred it. Nothing masks an error of `fn`, and only a loss
 * replaces its result: see {@link shouldThrowLoss}.
 */
export async function runSection<L extends ManagedLock, T>(
  lock: L,
  fn: CriticalSection<T>,
  release: (completion: SectionCompletion) => Promise<ReleaseOutcome> = () => lock.releaseUnlessDetached(),
): Promise<T> {
  let value: T
  retainContextStorage()
  try {
    value = checkCallbackResult(await fn(lock))
  } catch (error) {
    // Read first, because `release` may inspect the signal.
    const { isLossKnown } = lock
    const failure = await getReleaseFailure(lock, release, { error })
    releaseContextStorage()
    const isLossUnnoticed = failure === 'lost' && !isLossKnown && !isCausedByAbort(error, lock.signal)
    if (isLossUnnoticed) warnOfLoss(lock)
    attachReleaseError(error, failure === 'lost' ? createLossError(lock) : failure)
    throw error
  }

  const failure = await getReleaseFailure(lock, release, { value })
  releaseContextStorage()
  if (failure === undefined) return value

  if (failure !== 'lost') {
    publishWarning(lock, failure)
  } else if (shouldThrowLoss(lock)) {
    throw createLossError(lock)
  } else if (lock.isLossKnown) {
    publishWarning(lock, createLossError(lock))
  } else {
    warnOfLoss(lock)
  }
  return value
}

/** Whether an error merely reports that the signal has aborted. */
export function isCausedByAbort(error: unknown, { aborted, reason }: AbortSignal): boolean {
  if (!aborted || typeof error !== 'object' || error === null) return false
  try {
    // Node.js throws an AbortError with the reason as its cause. Many libraries throw one without a cause.
    return error === reason || (error as Error).cause === reason || (error as Error).name === 'AbortError'
  } catch {
    // A getter or proxy trap threw, which must not mask the error.
    return false
  }
}

/** Releases the lock. Never rejects. */
async function getReleaseFailure(
  lock: ManagedLock,
  release: (completion: SectionCompletion) => Promise<ReleaseOutcome>,
  completion: SectionCompletion,
): Promise<ReleaseFailure | undefined> {
  const { isRevoked } = lock
  try {
    const { reason } = await release(completion)
    return isRevoked || reason === 'lost' ? 'lost' : undefined
  } catch (error) {
    if (error instanceof LockUnavailableError) return error
    return new LockUnavailableError(`Failed to release lock ${JSON.stringify(lock.name)}`, { key: lock.name, cause: error })
  }
}

/** Publishes a warning without printing it. */
function publishWarning({ name, warnings }: ManagedLock, { code, message }: LockLostError | LockUnavailableError): void {
  warnings.publish(code, message, name)
}

function attachReleaseError(error: unknown, releaseError: Error | undefined): void {
  if (releaseError === undefined || typeof error !== 'object' || error === null) return
  try {
    Object.defineProperty(error, 'releaseError', { value: releaseError, configurable: true, writable: true })
  } catch {
    // The error is frozen, or already has a non-configurable property with this name.
  }
}
