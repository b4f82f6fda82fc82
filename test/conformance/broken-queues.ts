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
  [LostWakeUp, 'grants: a release grants to the next and tells it'],
  [WakesAllSessions, 'grants: only whoever was granted is told'],
  [UnsubscribedWaitersAreGranted, 'grants: a waiter whose session is gone is passed over at once'],
  [PushedGrantHasFullLease, 'grants: a pushed grant that nobody confirms'],
  [PushedGrantOverstatesValidity, 'grants: a pushed grant stands for a claim window'],
  [LastComeFirstServed, 'queue: equal claims'],
  [PriorityIgnored, 'queue: a higher priority goes first'],
  [PriorityComparedAsString, 'queue: priorities are numbers'],
  [Barging, 'queue: a claim that does not fit yet blocks'],
  [ReadersFirst, 'queue: a writer that waits stops readers'],
  [WritersFirst, 'queue: a reader that waits stops writers'],
  [TicketIgnored, 'requests: a ticket brings a claim back'],
  [BusyAttemptWaits, 'claims: a single attempt at a taken name'],
  [NextExpiryIsTooLate, 'claims: a taken name makes a claim wait'],
  [LimitConflictIgnored, 'claims: a reader conflicts with a limit'],
  [ConflictWithWritersToo, 'claims: an exclusive claim conflicts with no limit'],
]
