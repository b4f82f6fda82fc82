/** Faults in stealing: the steal is incomplete, is not atomic, or is applied twice. */

import type { ClaimReply, ClaimRequest, SessionListener } from '../../src/memory.js'
import { type BrokenStore, bindListener, DelegatingStore } from './delegating-store.js'

class StealIgnored extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, steal: false })
  }
}

class StealDoesNotNotifyHolders extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, { ...bindListener(listener), changed: () => undefined })
  }
}

/** Steals in two steps, between which a waiter is granted the lock. */
class StealIsNotAtomic extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (request.steal) await this.inner.forceRelease(request.name)
    return super.acquire({ ...request, steal: false })
  }
}

class StealEmptiesQueue extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { pending } = await this.inner.query({ name: request.name })
    if (request.steal) for (const { id } of pending) await this.inner.release(request.name, id, { withdraw: true })
    return super.acquire(request)
  }
}

class StealOfFreeLockFails extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { held } = await this.inner.query({ name: request.name })
    return request.steal && held.length === 0 ? { status: 'busy' } : super.acquire(request)
  }
}

class StealIsNotIdempotent extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (request.steal) await this.inner.forceRelease(request.name)
    return super.acquire(request)
  }
}

class RetryDoesNotSteal extends DelegatingStore {
  private readonly seenIds = new Set<string>()

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const steal = request.steal === true && !this.seenIds.has(request.id)
    this.seenIds.add(request.id)
    return super.acquire({ ...request, steal })
  }
}

export const BROKEN_STEALS: readonly BrokenStore[] = [
  [StealIgnored, 'steals: grants the lock exclusively and notifies the previous holders'],
  [StealDoesNotNotifyHolders, 'steals: grants the lock exclusively and notifies the previous holders'],
  [StealIsNotAtomic, 'steals: bypasses waiters of any priority and preserves their order'],
  [StealEmptiesQueue, 'steals: bypasses waiters of any priority and preserves their order'],
  [StealOfFreeLockFails, 'steals: grants a free lock'],
  [StealIsNotIdempotent, 'steals: returns the existing grant when the request is resent'],
  [RetryDoesNotSteal, 'steals: steals the lock again when the request is resent after its lease expired'],
  [StealIsNotIdempotent, 'steals: does not steal the lock for a canceled id'],
]
