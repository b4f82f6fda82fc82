/** A time limit for a promise, and a pause. */

import type { Clock, Timer } from '../time/clock.js'

/** Settles like the promise, or rejects with what `late` returns if that takes longer than `limitMs`. */
export async function withTimeout<T>(limitMs: number, clock: Clock, promise: Promise<T>, late: () => Error): Promise<T> {
  let timer: Timer | undefined
  const limit = new Promise<never>((_, reject) => {
    timer = clock.after(limitMs, () => reject(late()))
  })
  try {
    return await Promise.race([promise, limit])
  } finally {
    timer?.cancel()
  }
}

/** Waits until `promise` settles or `limitMs` has passed, whichever comes first. Never rejects: the promise's error is ignored. */
export async function waitAtMost(limitMs: number, clock: Clock, promise: Promise<unknown>): Promise<void> {
  await withTimeout(limitMs, clock, promise, () => new Error('timed out')).catch(() => {})
}

export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve))
}
