/**
 * Decides when a grant becomes a hold of this process. A rate limiter's grants protect no work, except for the concurrency slot of a running
 * call. A lock with an owner belongs to that owner: any process may release it, and this one may never learn of its end.
 */

import { type EventHandlers, type Grant, getLimiterLockKind } from './recorder.js'

export class HoldTracker {
  readonly handlers: EventHandlers = {
    'halocksmith:granted': (grant) => {
      if (grant.owner !== undefined) return
      const kind = getLimiterLockKind(grant)
      if (kind === undefined) this.onHold(grant)
      else if (kind === 'concurrency') this.idleSlots.set(grant.id, grant)
    },
    'halocksmith:rate-limit': ({ id }) => {
      const slot = id === undefined ? undefined : this.idleSlots.get(id)
      if (slot === undefined) return
      this.idleSlots.delete(slot.id)
      this.onHold(slot)
    },
  }
  /** The concurrency slots whose calls still wait for quota, by claim id. */
  private readonly idleSlots = new Map<string, Grant>()

  constructor(private readonly onHold: (grant: Grant) => void) {}

  /** Forgets a concurrency slot that has ended before its call started. Returns false for any other grant. */
  discardIdleSlot(id: string): boolean {
    return this.idleSlots.delete(id)
  }
}
