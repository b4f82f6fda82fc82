/** Faults in the store features that local handoff depends on: contention reports, reserved tokens and holder updates. */

import type { ClaimReply, ClaimRequest, HolderUpdate, ReleaseOptions, ReleaseReply, RenewReply, SessionListener } from '../../src/memory.js'
import { type BrokenStore, bindListener, DelegatingStore } from './delegating-store.js'

class WaiterCountExcludesSelf extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'waiting' ? { ...reply, waiters: (reply.waiters ?? 0) - 1 } : reply
  }
}

class WaiterCountNeverDecreases extends DelegatingStore {
  private count = 0

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    if (reply.status !== 'waiting') return reply
    this.count = Math.max(this.count, reply.waiters ?? 0)
    return { ...reply, waiters: this.count }
  }
}

class ReplyReportsNoWaiters extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, othersWait: false } : reply
  }
}

class ReplyAlwaysReportsWaiters extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, othersWait: true } : reply
  }
}

class PushReportsNoWaiters extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, {
      ...bindListener(listener),
      granted: (id, grant) => listener.granted(id, { ...grant, othersWait: false }),
    })
  }
}

class PushAlwaysReportsWaiters extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, {
      ...bindListener(listener),
      granted: (id, grant) => listener.granted(id, { ...grant, othersWait: true }),
    })
  }
}

class SoleWaiterIsNotNotified extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, { ...bindListener(listener), othersWait: () => undefined })
  }
}

class SameSessionCountsAsContention extends DelegatingStore {
  private readonly listeners = new Map<string, SessionListener>()

  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    return super.listen(session, { ...bindListener(listener), othersWait: () => undefined })
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { pending } = await this.inner.query({ name: request.name })
    const [firstWaiterId, ...otherIds] = pending.map(({ id }) => id)
    const reply = await super.acquire(request)
    if (firstWaiterId !== undefined && firstWaiterId !== request.id && otherIds.length === 0 && reply.status === 'waiting') {
      this.listeners.get(firstWaiterId.slice(0, firstWaiterId.indexOf('.')))?.othersWait(firstWaiterId)
    }
    return reply
  }
}

class EveryWaiterIsNotified extends DelegatingStore {
  private readonly listeners = new Map<string, SessionListener>()

  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    return super.listen(session, { ...bindListener(listener), othersWait: () => undefined })
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    const { pending } = await this.inner.query({ name: request.name })
    const sessions = pending.map(({ id }) => id.slice(0, id.indexOf('.')))
    for (const [i, session] of sessions.entries()) {
      if (sessions.some((other) => other !== session)) this.listeners.get(session)?.othersWait(pending[i]?.id as string)
    }
    return reply
  }
}

class ReportedTokenIgnored extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, { ...options, fencingToken: 0 })
  }
}

class ReportedTokenIgnoredWithKeepMs extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, options?.keepMs ? { ...options, fencingToken: 0 } : options)
  }
}

class NonHolderMayReportToken extends DelegatingStore {
  private reportedToken = 0

  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    this.reportedToken = Math.max(this.reportedToken, options?.fencingToken ?? 0)
    return super.release(name, id, options)
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' && this.reportedToken > 0 ? { ...reply, fencingToken: ++this.reportedToken } : reply
  }
}

class RenewalIgnoresHolderUpdate extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    return super.renew(name, id, ttlMs)
  }
}

class RenewalTrimsHolderInfo extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate): Promise<RenewReply> {
    return super.renew(name, id, ttlMs, holder && { ...holder, info: holder.info.trim() })
  }
}

class HolderUpdateDoesNotRenew extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate): Promise<RenewReply> {
    return super.renew(name, id, holder === undefined ? ttlMs : 1, holder)
  }
}

class HolderUpdateRecreatesLostLock extends DelegatingStore {
  override async renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate): Promise<RenewReply> {
    const reply = await super.renew(name, id, ttlMs, holder)
    if (reply.status === 'held' || holder === undefined) return reply
    const claim = { name, id, mode: 'exclusive', permits: 1, limit: 0, info: holder.info } as const
    const reacquired = await this.inner.acquire({ ...claim, ttlMs, priority: 0, ticket: 0, queue: false })
    return reacquired.status === 'granted' ? { status: 'held', validUntilMs: reacquired.validUntilMs } : reply
  }
}

/** Increments the token by 1 per grant. That suffices only if no holder derives further tokens from its own. */
class TokensAreConsecutive extends DelegatingStore {
  private lastToken = 0

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, fencingToken: ++this.lastToken } : reply
  }

  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, {
      ...bindListener(listener),
      granted: (id, grant) => listener.granted(id, { ...grant, fencingToken: ++this.lastToken }),
    })
  }
}

class AlwaysAllowsHandoff extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, allowsHandoff: true } : reply
  }
}

class WaiterInfoIsNeverUpdated extends DelegatingStore {
  private readonly infos = new Map<string, string>()

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const info = this.infos.get(request.id) ?? request.info
    this.infos.set(request.id, info)
    return super.acquire({ ...request, info })
  }
}

export const BROKEN_HANDOFFS: readonly BrokenStore[] = [
  [WaiterCountExcludesSelf, 'handing on: reports the number of waiters, including the claim itself'],
  [WaiterCountNeverDecreases, 'handing on: reports the number of waiters, including the claim itself'],
  [ReplyReportsNoWaiters, 'handing on: reports othersWait in a grant reply'],
  [ReplyAlwaysReportsWaiters, 'handing on: reports othersWait in a grant reply'],
  [PushReportsNoWaiters, 'handing on: reports othersWait in a pushed grant'],
  [PushAlwaysReportsWaiters, 'handing on: reports othersWait in a pushed grant'],
  [SoleWaiterIsNotNotified, 'handing on: notifies the only waiter once when another session queues, but not when its own session does'],
  [SameSessionCountsAsContention, 'handing on: notifies the only waiter once when another session queues'],
  [EveryWaiterIsNotified, 'handing on: notifies the only waiter once when another session queues, but not when its own session does'],
  [ReportedTokenIgnored, 'handing on: gives the next grant a larger token than the one passed to release'],
  [ReportedTokenIgnoredWithKeepMs, 'handing on: gives the next grant a larger token than the one passed to release'],
  [NonHolderMayReportToken, 'handing on: ignores the token passed to release if it is smaller or the id does not hold the lock'],
  [RenewalIgnoresHolderUpdate, 'handing on: updates only the token and info when a renewal passes a new holder'],
  [RenewalTrimsHolderInfo, 'handing on: updates only the token and info when a renewal passes a new holder'],
  [HolderUpdateDoesNotRenew, 'handing on: updates only the token and info when a renewal passes a new holder'],
  [HolderUpdateRecreatesLostLock, 'handing on: ignores the new holder in the renewal of a lost lock'],
  [TokensAreConsecutive, 'handing on: gives the next grant a larger token than an exclusive holder could have used'],
  [TokensAreConsecutive, 'handing on: reserves 15 tokens after each counted grant'],
  [AlwaysAllowsHandoff, 'handing on: disallows handoff or still skips the reserved tokens when the token is ahead of the clock'],
  [WaiterInfoIsNeverUpdated, 'handing on: updates the info of a waiter that resends its request, and keeps its position'],
]
