/** Faults in queueing and granting: order, queue positions, limits and wake-ups. */

import type { ClaimReply, ClaimRequest, Grant, SessionListener } from '../../src/memory.js'
import { type BrokenStore, bindListener, DelegatingStore } from './delegating-store.js'

class LostWakeUp extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, { ...bindListener(listener), granted: () => undefined })
  }
}

class WakesAllSessions extends DelegatingStore {
  private readonly listeners = new Set<SessionListener>()

  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.listeners.add(listener)
    const granted = (id: string, grant: Grant) => this.listeners.forEach((target) => target.granted(id, grant))
    return super.listen(session, { ...bindListener(listener), granted })
  }
}

class UnsubscribedWaitersAreGranted extends DelegatingStore {
  override async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    let isUnsubscribed = false
    const granted = (id: string, grant: Grant) => (isUnsubscribed ? undefined : listener.granted(id, grant))
    await super.listen(session, { ...bindListener(listener), granted })
    return async () => {
      isUnsubscribed = true
    }
  }
}

class PushedGrantHasFullLease extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    const granted = async (id: string, grant: Grant) => {
      const { held } = await this.inner.query({})
      const holder = held.find((entry) => entry.id === id)
      if (holder) await this.inner.renew(holder.name, id, 60_000)
      listener.granted(id, grant)
    }
    return super.listen(session, { ...bindListener(listener), granted })
  }
}

class PushedGrantOverstatesValidity extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    const granted = (id: string, grant: Grant) => listener.granted(id, { ...grant, validUntilMs: grant.validUntilMs + 30 })
    return super.listen(session, { ...bindListener(listener), granted })
  }
}

class LastComeFirstServed extends DelegatingStore {
  private count = 0

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    this.count += 1
    return super.acquire({ ...request, priority: request.priority + this.count })
  }
}

class PriorityIgnored extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, priority: 0 })
  }
}

class PriorityComparedAsString extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const text = String(request.priority).padEnd(8, ' ')
    const priority = [...text].reduce((sum, letter) => sum * 128 + letter.charCodeAt(0), 0)
    return super.acquire({ ...request, priority })
  }
}

class Barging extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, priority: request.mode === 'counted' ? 1_000 - request.permits : request.priority })
  }
}

class ReadersFirst extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reader = request.mode === 'counted' && request.limit === 0
    return super.acquire({ ...request, priority: reader ? 10 : request.priority })
  }
}

class WritersFirst extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, priority: request.mode === 'exclusive' ? 10 : request.priority })
  }
}

class TicketIgnored extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, ticket: 0 })
  }
}

class BusyAttemptWaits extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire({ ...request, queue: true })
    return reply.status === 'waiting' && !request.queue ? { status: 'busy' } : reply
  }
}

class NextExpiryIsTooLate extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'waiting' ? { ...reply, nextEndMs: reply.nextEndMs + 3_600_000 } : reply
  }
}

class LimitConflictIgnored extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'conflict' ? super.acquire({ ...request, limit: reply.limit }) : reply
  }
}

class ConflictWithWritersToo extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { held } = await this.inner.query({ name: request.name })
    const counted = held.find((entry) => entry.mode === 'counted' && entry.limit > 1)
    if (counted && request.mode === 'exclusive') return { status: 'conflict', limit: counted.limit }
    return super.acquire(request)
  }
}

export const BROKEN_QUEUES: readonly BrokenStore[] = [
  [LostWakeUp, 'grants: grants the lock to the next waiter on release and notifies it, across processes'],
  [WakesAllSessions, 'grants: notifies only the granted waiter, and only once'],
  [UnsubscribedWaitersAreGranted, 'grants: skips dead waiters immediately'],
  [PushedGrantHasFullLease, 'grants: passes a pushed grant to the next waiter if it is not confirmed'],
  [PushedGrantOverstatesValidity, 'grants: limits a pushed grant to the claim window and reports its expiry accurately'],
  [LastComeFirstServed, 'queue: grants claims of equal priority in arrival order'],
  [PriorityIgnored, 'queue: grants higher priorities first, then in arrival order'],
  [PriorityComparedAsString, 'queue: compares priorities as numbers, not as strings'],
  [Barging, 'queue: blocks later claims that would fit behind a queued claim that does not'],
  [ReadersFirst, 'queue: blocks later readers behind a queued writer'],
  [WritersFirst, 'queue: blocks later writers behind a queued reader'],
  [TicketIgnored, 'requests: restores the queue position from the ticket after an unconfirmed grant expires'],
  [BusyAttemptWaits, 'claims: replies busy to a try-acquire of a held lock and leaves no state behind'],
  [NextExpiryIsTooLate, 'claims: queues a claim for a held lock and reports when the next lease expires'],
  [LimitConflictIgnored, 'claims: replies conflict with the limit to a reader of a semaphore and changes nothing'],
  [ConflictWithWritersToo, 'claims: ignores the limit of an exclusive claim'],
]
