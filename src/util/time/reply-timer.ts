/** The timer for every timeout that waits for a reply. */

import { type Clock, STALL_THRESHOLD_MS, type Timer } from './clock.js'

const MAX_GRACE_MS = 1_000

/**
 * Like {@link Clock.after}, but if the timer fires late, waits as long again. After a blocked event loop, timers run before I/O, so the
 * request may be unsent, or its reply unread.
 *
 * @param maxGraceMs limits the additional wait. 0 is one turn of the event loop, which reads the replies that have arrived
 */
export function setReplyTimer(clock: Clock, delayMs: number, fire: () => void, maxGraceMs = MAX_GRACE_MS): Timer {
  const dueMs = clock.now() + delayMs
  let timer = clock.after(Math.max(0, delayMs), () => {
    const lateMs = clock.now() - dueMs
    if (lateMs > STALL_THRESHOLD_MS) timer = clock.after(Math.max(0, Math.min(lateMs, delayMs, maxGraceMs)), fire)
    else fire()
  })
  return { cancel: () => timer.cancel() }
}
