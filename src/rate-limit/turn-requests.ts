/** The requests of one locksmith for the limiter turns of one name. They use the same limit, so that they share a queue slot. */

import type { HeldLock } from '../api.js'
import { addAbortListener, getAbortReason } from '../util/async/abort.js'
import { AbortController } from '../util/time/native-timers.js'
import type { Call } from './call.js'
import type { LimiterSemaphore } from './limiter-semaphore.js'

/** A process that dies with a turn delays the others for this long. */
const TURN_TTL_MS = 5_000
/** To raise the limit, the waiting calls give up their place in the store's queue. An increase by a smaller factor is not worth that. */
const MIN_GROWTH = 1.5
/** Subscribers of `halocksmith:ungranted` see this reason. */
const LIMIT_RAISED = new Error('The rate limiter repeats this request with more turns')

export class TurnRequests {
  /** The calls that have a turn or wait for one. */
  callCount = 0
  /** The call that has got the latest turn. */
  last: { readonly priority: number; readonly ended: Promise<void> } | undefined
  /** In order of arrival. */
  private readonly waiting = new Set<AbortController>()

  /** @param checkedAtMs when the number of turns was last checked. Infinity during a check */
  constructor(
    private turns: LimiterSemaphore,
    public checkedAtMs: number,
  ) {}

  get limit(): number {
    return this.turns.semaphore.limit
  }

  async acquire(call: Call): Promise<HeldLock> {
    const { signal } = call
    for (;;) {
      if (signal?.aborted) throw getAbortReason(signal)

      const controller = new AbortController()
      const removeListener = signal && addAbortListener(signal, () => controller.abort(getAbortReason(signal)))
      this.waiting.add(controller)
      try {
        const options = { ...call.getRequestOptions(), signal: controller.signal, ttlMs: TURN_TTL_MS }
        return await this.turns.semaphore.acquire(this.turns.mark(options))
      } catch (error) {
        // If raiseLimit() has aborted the request, the loop repeats it with the new semaphore.
        if (controller.signal.reason !== LIMIT_RAISED) throw error
      } finally {
        this.waiting.delete(controller)
        removeListener?.()
      }
    }
  }

  /** The waiting calls repeat their requests with this semaphore if it has many more turns, or if another process has more than they do. */
  raiseLimit(turns: LimiterSemaphore, fleetTurnCount: number): void {
    const { limit } = this
    const hasGrownEnough = turns.semaphore.limit >= MIN_GROWTH * limit
    const hasOtherProcessMore = fleetTurnCount > limit
    if (!hasGrownEnough && !hasOtherProcessMore) return

    this.turns = turns
    for (const controller of this.waiting) controller.abort(LIMIT_RAISED)
  }
}
