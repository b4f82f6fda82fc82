/** Closes locksmiths that the program has lost. Otherwise their connections would stay open for as long as the process lives. */

import { systemClock } from '../util/time/clock.js'

/** A locksmith, without the object that the program has of it. */
export interface FinalizerState {
  /** Whether it has no claims, no locks, and nothing under way. */
  isIdle(): boolean
  close(): Promise<unknown>
}

/** A lost locksmith may still have claims and locks, and is closed when they have ended. That is checked this often. */
const LOOK_MS = 5_000

const abandoned = new FinalizationRegistry<FinalizerState>(closeWhenIdle)

function closeWhenIdle(locksmith: FinalizerState): void {
  if (locksmith.isIdle()) locksmith.close().catch(() => undefined)
  else systemClock.after(LOOK_MS, () => closeWhenIdle(locksmith))
}

/**
 * Closes a locksmith when `handle`, which is all that the program has of it, has been collected. This matters when a module that makes a
 * locksmith is loaded again and again.
 */
export function closeWhenCollected(handle: object, locksmith: FinalizerState): void {
  abandoned.register(handle, locksmith)
}
