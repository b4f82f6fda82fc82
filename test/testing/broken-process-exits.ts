/** Faults of locks that are bound to their holder's process: they are released too early, or never. */

import type { ClaimReply, ClaimRequest, HolderUpdate, OwnerBinding, RenewReply, SessionListener } from '../../src/memory.js'
import { type BrokenStore, DelegatingStore } from './delegating-store.js'

class OwnerBindingIgnored extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, keepForMs: undefined })
  }
}

/** Simulates a round trip through JSON, which cannot represent Infinity. */
class InfinityIsDropped extends DelegatingStore {
  private seenIds = new Set<string>()

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const isFirst = !this.seenIds.has(request.id)
    this.seenIds.add(request.id)
    return super.acquire({ ...request, keepForMs: isFirst ? request.keepForMs : undefined })
  }
}

class DeadHolderKeepsLock extends DelegatingStore {
  override async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    await super.listen(session, listener)
    return async () => undefined
  }
}

class EveryLockIsBoundToItsProcess extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, keepForMs: Number.POSITIVE_INFINITY })
  }
}

class TransferredLockStaysBound extends DelegatingStore {
  override renew(
    name: string,
    id: string,
    ttlMs: number,
    holder?: HolderUpdate,
    minReplicas?: number,
    binding?: OwnerBinding,
  ): Promise<RenewReply> {
    const session = binding?.session ?? id.slice(0, id.lastIndexOf('.'))
    return super.renew(name, id, ttlMs, holder, minReplicas, binding && { ...binding, session })
  }
}

class RenewalIgnoresOwnerBinding extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Promise<RenewReply> {
    return super.renew(name, id, ttlMs, holder, minReplicas)
  }
}

export const BROKEN_PROCESS_EXITS: readonly BrokenStore[] = [
  [OwnerBindingIgnored, 'lives: keeps a lock beyond ttlMs while its process runs, and reports no expiry'],
  [InfinityIsDropped, 'lives: keeps a lock that was granted from the queue beyond ttlMs once the holder confirms it'],
  [DeadHolderKeepsLock, 'lives: releases the lock and notifies the next waiter when the holder exits'],
  [DeadHolderKeepsLock, 'lives: grants a try-acquire after the holder exits, regardless of its lease'],
  [EveryLockIsBoundToItsProcess, 'lives: expires a lock without keepForMs after ttlMs'],
  [EveryLockIsBoundToItsProcess, 'lives: expires a lock after a finite keepForMs'],
  [TransferredLockStaysBound, 'lives: keeps a detached lock for its lease, and binds it to the process that takes it over'],
  [RenewalIgnoresOwnerBinding, 'lives: expires a detached lock that no process takes over'],
]
