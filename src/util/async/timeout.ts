/** Promise timeouts and delays on a {@link Clock}. Like all clock timers, they do not keep the process alive. */

import type { Clock } from '../time/clock.js'
import { setReplyTimer } from '../time/reply-timer.js'

/** Settles like `promise`, or rejects with the result of `createError` if it is still pending after `limitMs`. See {@link setReplyTimer}. */
export function withTimeout<T>(
  limitMs: number,
  clock: Clock,
  promise: Promise<T>,
  createError: () => Error,
  maxGraceMs?: number,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setReplyTimer(clock, limitMs, () => reject(createError()), maxGraceMs)
    const cancel = () => timer.cancel()
    promise.then(cancel, cancel)
    promise.then(resolve, reject)
  })
}

/** Waits until `promise` settles or `limitMs` has passed, whichever comes first. Never rejects: the promise's error is ignored. */
export async function waitAtMost(limitMs: number, clock: Clock, promise: Promise<unknown>, maxGraceMs?: number): Promise<void> {
  await withTimeout(limitMs, clock, promise, () => new Error('timed out'), maxGraceMs).catch(() => {})
}

export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve))
}
