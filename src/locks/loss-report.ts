/** Reports a lock that was lost inside a callback or an `await using` block: with an error, or else with a warning. */

import { LockLostError } from '../errors.js'
import type { Warnings } from '../warnings.js'

/** The state of a lock that determines how its loss is reported. */
export interface LossState {
  readonly name: string
  readonly signal: AbortSignal
  /** The option as it was given. */
  readonly throwIfLost: boolean | undefined
  readonly warnings: Warnings
  /** The rate limiter whose concurrency slot the lock is, if any. */
  readonly limiterName?: string | undefined
  /**
   * Whether a warning is needless: a method has thrown the loss, or `signal` was read after it had aborted. An earlier read proves
   * nothing, because the operation that received the signal may have finished before the loss. Nested reentrant holds share this.
   */
  isLossKnown: boolean
  /** Whether a method has thrown the loss to this very holder, or it has examined the aborted signal: see {@link watchSignal}. */
  hasSeenLoss: boolean
  /** Whether this very holder has called `guard()`. If its call rejected, a retry would repeat a transaction that was protected. */
  readonly isGuarded: boolean
  /** Whether the lock was released by someone other than its holder, such as `close()`. */
  readonly isRevoked: boolean
  /** Whether the lock counts as lost only because the store did not respond to the release. */
  readonly isReleaseUnconfirmed: boolean
}

/** The members with which code decides whether to go on. Not `reason`, which a listener may only log. */
const ABORT_MEMBERS = ['aborted', 'throwIfAborted']

/**
 * Returns `signal` for `lock.signal`. If it has aborted, notes when the holder examines it: the holder may also pass it to code that
 * ignores it. A signal that was handed out before the abort proves nothing, because a background task may be the one that examines it.
 */
export function watchSignal(lock: LossState, signal: AbortSignal): AbortSignal {
  const read = (member: string): unknown => Reflect.get(Object.getPrototypeOf(signal), member, signal)
  if (!read('aborted')) return signal

  lock.isLossKnown = true
  for (const member of ABORT_MEMBERS) {
    const get = (): unknown => {
      lock.hasSeenLoss = true
      return read(member)
    }
    Object.defineProperty(signal, member, { get, configurable: true })
  }
  return signal
}

/** Reads `lock.signal`, so `isLossKnown` must be read first. */
export function createLossError({ name, signal }: LossState): LockLostError {
  return new LockLostError(`Lock ${JSON.stringify(name)} was lost before it was released`, { key: name, cause: signal.reason })
}

/** Whether the loss is an error. The lease of an unconfirmed release was still valid when the work ended, so its result stands. */
export function shouldThrowLoss(lock: LossState): boolean {
  const isHandled = lock.hasSeenLoss || lock.isGuarded
  return (lock.throwIfLost ?? !isHandled) && !lock.isReleaseUnconfirmed
}

export function warnOfLoss(lock: LossState): void {
  lock.isLossKnown = true
  const { name, signal, limiterName } = lock
  const reason = (signal.reason as Error | undefined)?.message ?? `Lock ${JSON.stringify(name)} was released while it was in use`
  const remedy = lock.throwIfLost === false ? '. Use lock.signal to stop the work, and throwIfLost: true to get an error' : ''
  const risk =
    limiterName === undefined
      ? `The work continued without the lock, so another holder may have run at the same time${remedy}`
      : `A call of rate limiter ${JSON.stringify(limiterName)} continued without its slot, so more calls than its concurrency may have run at a time. If this recurs, increase the ttlMs of the locksmith`
  lock.warnings.warn(
    'LOCK_LOST',
    `${reason}. ${lock.isReleaseUnconfirmed ? 'Its lease had not expired when the work finished' : risk}`,
    name,
  )
}

/**
 * Ends an `await using` block. A loss that the block has seen is not thrown again: the block has probably thrown it, and it would become a
 * `SuppressedError`.
 *
 * @throws LockLostError if the lock was lost: see {@link shouldThrowLoss}
 */
export function reportLossInBlock(lock: LossState, { reason }: { readonly reason?: string }): void {
  if (reason !== 'lost' || lock.hasSeenLoss) return
  if (shouldThrowLoss(lock)) throw createLossError(lock)
  if (!lock.isLossKnown) warnOfLoss(lock)
}
