/** Faults in delivering cached results: to no waiter, to the wrong claims, for too long, or together with the lock. */

import type { ClaimReply, ClaimRequest, ReleaseOptions, ReleaseReply, SessionListener } from '../../src/memory.js'
import { type BrokenStore, bindListener, DelegatingStore } from './delegating-store.js'

class ResultIsDropped extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, { ...options, outcome: undefined })
  }
}

class ResultIsNotCached extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, options?.outcome && { ...options, outcome: { ...options.outcome, keepMs: 0 } })
  }
}

class ResultIsAlwaysCached extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, options?.outcome && { ...options, outcome: { ...options.outcome, keepMs: 60_000 } })
  }
}

class ResultExpiresEarly extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const outcome = options?.outcome && { ...options.outcome, keepMs: options.outcome.keepMs / 2 }
    return super.release(name, id, outcome && { ...options, outcome })
  }
}

class OnlyNextWaiterIsNotified extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, { ...bindListener(listener), changed: () => undefined })
  }
}

/** Returns the cached result itself, and leaves the claim queued or holding the lock. */
class ServedClaimsRemain extends DelegatingStore {
  private text: string | undefined

  protected keeps(_location: 'held' | 'pending'): boolean {
    return true
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const snapshot = await this.inner.query({ name: request.name })
    const location = (['held', 'pending'] as const).find((list) => snapshot[list].some(({ id }) => id === request.id))
    const stays = request.acceptCachedResult === true && location !== undefined && this.keeps(location)
    return stays && this.text !== undefined ? { status: 'known', outcome: this.text } : super.acquire(request)
  }

  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    this.text = options?.outcome?.text
    return super.release(name, id, options)
  }
}

class ServedClaimsKeepTheLock extends ServedClaimsRemain {
  protected override keeps(location: 'held' | 'pending'): boolean {
    return location === 'held'
  }
}

class ServedClaimsStayQueued extends ServedClaimsRemain {
  protected override keeps(location: 'held' | 'pending'): boolean {
    return location === 'pending'
  }
}

class EveryClaimGetsTheResult extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, acceptCachedResult: true })
  }
}

class StaleHolderMayStoreResult extends DelegatingStore {
  private staleResult: string | undefined

  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const reply = await super.release(name, id, options)
    if (reply.status === 'absent') this.staleResult = options?.outcome?.text
    return reply
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    return request.acceptCachedResult && this.staleResult !== undefined
      ? { status: 'known', outcome: this.staleResult }
      : super.acquire(request)
  }
}

class DequeuedWaiterMissesResult extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, ticket: 0 })
  }
}

class RetryMissesResult extends DelegatingStore {
  private readonly servedIds = new Set<string>()

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire({ ...request, acceptCachedResult: request.acceptCachedResult && !this.servedIds.has(request.id) })
    if (reply.status === 'known') this.servedIds.add(request.id)
    return reply
  }
}

class ResultIsNeverReplaced extends DelegatingStore {
  private firstResult: string | undefined

  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    if (options?.outcome === undefined) return super.release(name, id, options)
    this.firstResult ??= options.outcome.text
    return super.release(name, id, { ...options, outcome: { ...options.outcome, text: this.firstResult } })
  }
}

class ResultIsDroppedWithKeepMs extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, options?.keepMs ? { ...options, outcome: undefined } : options)
  }
}

class ForgetIsNoOp extends DelegatingStore {
  override async forget(): Promise<boolean> {
    return true
  }
}

class ForgetAffectsEarlierWaiters extends DelegatingStore {
  private forgotten = false

  override async forget(name: string): Promise<boolean> {
    const wasCached = await super.forget(name)
    this.forgotten ||= wasCached
    return wasCached
  }

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, acceptCachedResult: request.acceptCachedResult && !this.forgotten })
  }
}

class ForgetIgnoresExpectedResult extends DelegatingStore {
  override forget(name: string, _text?: string): Promise<boolean> {
    return super.forget(name)
  }
}

export const BROKEN_CACHED_RESULTS: readonly BrokenStore[] = [
  [ResultIsDropped, 'outcomes: delivers the result to all waiters on release and dequeues them'],
  [ResultIsNotCached, 'outcomes: returns a result to new claims until keepMs elapses'],
  [ResultExpiresEarly, 'outcomes: returns a result to new claims until keepMs elapses'],
  [ResultIsAlwaysCached, 'outcomes: does not return a result with keepMs 0 to later claims'],
  [OnlyNextWaiterIsNotified, 'outcomes: grants the lock to a waiter that accepts no result'],
  [ServedClaimsKeepTheLock, 'outcomes: releases the grant of a waiter that receives the result, and grants the next waiter'],
  [ServedClaimsStayQueued, 'outcomes: grants the lock to a waiter that accepts no result'],
  [EveryClaimGetsTheResult, 'outcomes: grants the lock to a waiter that accepts no result'],
  [StaleHolderMayStoreResult, 'outcomes: discards the result of a claim that does not hold the lock'],
  [DequeuedWaiterMissesResult, 'outcomes: returns the latest result to a waiter that missed its claim window'],
  [RetryMissesResult, 'outcomes: returns the same result to a resent request without granting the lock'],
  [ResultIsDroppedWithKeepMs, 'outcomes: returns the result immediately even if the release keeps the lock held'],
  [ResultIsNeverReplaced, 'outcomes: replaces an earlier result with the latest one'],
  [ForgetIsNoOp, 'outcomes: forget removes the result for new claims but not for existing waiters'],
  [ForgetAffectsEarlierWaiters, 'outcomes: forget removes the result for new claims but not for existing waiters'],
  [ForgetIgnoresExpectedResult, 'outcomes: forget with a value removes the result only if it matches'],
]
