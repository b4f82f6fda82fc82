/** Closes a garbage-collected locksmith, whose connections would otherwise last until the process exits. Its locks stay held. */

import { systemClock } from '../util/time/clock.js'

/** Finalizer state. Must not reference the public locksmith, or that is never collected. */
export interface FinalizerState {
  /** Whether there are no running operations, pending claims, held locks or releases in flight. */
  isIdle(): boolean
  close(): Promise<unknown>
}

/** A collected locksmith may still have operations and locks. It is polled at this interval, and closed once they are gone. */
const IDLE_POLL_MS = 5_000

const locksmithRegistry = new FinalizationRegistry<FinalizerState>(closeWhenIdle)

function closeWhenIdle(locksmith: FinalizerState): void {
  if (locksmith.isIdle()) locksmith.close().catch(() => undefined)
  else systemClock.after(IDLE_POLL_MS, () => closeWhenIdle(locksmith))
}

/** Closes a locksmith once its public `handle` is collected. This matters when a module that creates one is reloaded repeatedly. */
export function closeWhenCollected(handle: object, locksmith: FinalizerState): void {
  locksmithRegistry.register(handle, locksmith)
}
