/** Applies `waitMs` and `signal` to the requests that follow a grant: renewals, verifications, and the shared token of several names. */

import { createStoreError } from '../acquire/acquire-errors.js'
import type { WaitOptions } from '../acquire/claim.js'
import type { SessionContext } from '../lease/session-context.js'
import { raceWithSignal } from '../util/async/abort.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import type { Timer } from '../util/time/clock.js'
import { setReplyTimer } from '../util/time/reply-timer.js'

/** A lock that was granted within `waitMs` has at least this long for its confirmation. */
export const MIN_CONFIRMATION_MS = 1_000

export type ConfirmationContext = Pick<SessionContext, 'clock'> & Partial<Pick<SessionContext, 'silenceMonitor' | 'store'>>

/**
 * Settles like `confirming`, or resolves to false at `untilMs`. A single attempt has no deadline.
 *
 * @throws the signal's reason, or LockUnavailableError if the store does not respond to a single attempt
 */
export function waitForConfirmation(
  confirming: Promise<boolean>,
  name: string,
  untilMs: number,
  { waitMs, signal }: WaitOptions,
  { clock, silenceMonitor }: ConfirmationContext,
): Promise<boolean> {
  let timer: Timer | undefined
  const limited = new Promise<boolean>((resolve, reject) => {
    if (waitMs === 0) {
      timer = silenceMonitor?.watchAttempt((cause) => reject(createStoreError(name, cause)))
    } else if (untilMs < Number.POSITIVE_INFINITY) {
      timer = setReplyTimer(clock, untilMs - clock.now(), () => resolve(false), 0)
    }
    confirming.then(resolve, reject)
  })
  return withProcessAlive(() => raceWithSignal(limited, signal)).finally(() => timer?.cancel())
}
