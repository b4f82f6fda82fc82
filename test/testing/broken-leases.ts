/** Faults in holding and releasing: leases, tokens, releases and retried requests. */

import type { ClaimReply, ClaimRequest, ReleaseOptions, ReleaseReply, RenewReply } from '../../src/memory.js'
import { type BrokenStore, DelegatingStore } from './delegating-store.js'

class ExpiryCountedFromTheReply extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    if (request.queue) await this.clock.advance(20)
    return reply.status === 'granted' ? { ...reply, validUntilMs: this.clock.now() + request.ttlMs } : reply
  }
}

class RenewalCountedFromTheReply extends DelegatingStore {
  override async renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    const reply = await super.renew(name, id, ttlMs)
    await this.clock.advance(20)
    return reply.status === 'held' ? { ...reply, validUntilMs: this.clock.now() + ttlMs } : reply
  }
}

class LeaseTooShort extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, ttlMs: Math.ceil(0.8 * request.ttlMs) })
  }
}

class RenewalTooShort extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    return super.renew(name, id, Math.ceil(0.8 * ttlMs))
  }
}

class RenewRecreates extends DelegatingStore {
  override async renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    const reply = await super.renew(name, id, ttlMs)
    if (reply.status === 'held') return reply
    const claim = { name, id, mode: 'exclusive', permits: 1, limit: 0 } as const
    const reacquired = await this.inner.acquire({ ...claim, ttlMs, priority: 0, ticket: 0, queue: false, info: '' })
    return reacquired.status === 'granted' ? { status: 'held', validUntilMs: reacquired.validUntilMs } : reply
  }
}

class RenewAlwaysReportsHeld extends DelegatingStore {
  override async renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    await super.renew(name, id, ttlMs)
    return { status: 'held', validUntilMs: this.clock.now() + ttlMs }
  }
}

class RenewShortens extends DelegatingStore {
  override async renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    const reply = await super.renew(name, id, 1)
    if (reply.status === 'lost') return reply
    await super.release(name, id, { keepMs: ttlMs })
    return { status: 'held', validUntilMs: this.clock.now() + ttlMs }
  }
}

class TokenDoesNotGrow extends DelegatingStore {
  private firstToken: number | undefined

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, fencingToken: (this.firstToken ??= reply.fencingToken) } : reply
  }
}

class TokenHasOneSecondResolution extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, fencingToken: Math.floor(reply.fencingToken / 1e6) * 1e6 } : reply
  }
}

class TokenResetsAfterForceRelease extends DelegatingStore {
  private tokenOffset = 0

  override async forceRelease(name: string): Promise<number> {
    this.tokenOffset = 1e15
    return super.forceRelease(name)
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, fencingToken: reply.fencingToken - this.tokenOffset } : reply
  }
}

class StaleOwnerMayRelease extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const reply = await super.release(name, id, options)
    if (reply.status === 'absent' && !options?.withdraw) await this.inner.forceRelease(name)
    return reply
  }
}

class AnyIdOfASessionMayRelease extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await this.inner.query({ name })
    const session = id.split('.')[0]
    const sessionHolder = held.find((entry) => entry.id.split('.')[0] === session)
    return super.release(name, sessionHolder?.id ?? id, options)
  }
}

class ReleaseDoesNotGrant extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await this.inner.query({ name })
    const holder = held.find((entry) => entry.id === id)
    if (!holder || options?.keepMs) return super.release(name, id, options)
    await this.clock.advance(holder.expiresInMs)
    return { status: 'released' }
  }
}

class PermitLeak extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await this.inner.query({ name })
    const holder = held.find((entry) => entry.id === id)
    const reply = await super.release(name, id, options)
    if (holder && holder.permits > 1) {
      const ghost = { name, id: `ghost.${holder.fencingToken}`, mode: holder.mode, permits: 1, limit: holder.limit }
      await this.inner.acquire({ ...ghost, ttlMs: 3_600_000, priority: 0, ticket: 0, queue: false, info: '' })
    }
    return reply
  }
}

class AbortLosesAGrant extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held } = await this.inner.query({ name })
    if (options?.withdraw && held.some((entry) => entry.id === id)) return { status: 'absent' }
    return super.release(name, id, options)
  }
}

class CancelLeavesWaiterQueued extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { pending } = await this.inner.query({ name })
    if (pending.some((entry) => entry.id === id)) return { status: 'absent' }
    return super.release(name, id, options)
  }
}

class LateRequestIsGranted extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { held, pending } = await this.inner.query({ name })
    if (![...held, ...pending].some((entry) => entry.id === id)) return { status: 'absent' }
    return super.release(name, id, options)
  }
}

class AbsentReleaseLeavesTombstone extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, { ...options, withdraw: true })
  }
}

class KeepMsIgnored extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(name, id, { ...options, keepMs: 0 })
  }
}

class KeepsForTheWholeLease extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    if (!options?.keepMs) return super.release(name, id, options)
    return { status: (await super.renew(name, id, 1)).status === 'held' ? 'released' : 'absent' }
  }
}

class IdNotIdempotent extends DelegatingStore {
  private readonly attemptsById = new Map<string, number>()

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    const attempts = (this.attemptsById.get(request.id) ?? 0) + 1
    this.attemptsById.set(request.id, attempts)
    return super.acquire(attempts === 1 ? request : { ...request, id: `${request.id}x${attempts}` })
  }
}

class IdOfAWaiterNotIdempotent extends DelegatingStore {
  private count = 0

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { pending } = await this.inner.query({ name: request.name })
    const isRetry = pending.some((entry) => entry.id === request.id)
    this.count += 1
    return super.acquire(isRetry ? { ...request, id: `${request.id}x${this.count}`, ticket: 0 } : request)
  }
}

class HoldersRequestCountsTwice extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { held } = await this.inner.query({ name: request.name })
    const isRetry = held.some((entry) => entry.id === request.id)
    if (isRetry && request.mode === 'counted') await this.inner.acquire({ ...request, id: `${request.id}again`, queue: false })
    return super.acquire(request)
  }
}

class RetryDoesNotExtendLease extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { held } = await this.inner.query({ name: request.name })
    const isRetry = held.some((entry) => entry.id === request.id)
    return super.acquire(isRetry ? { ...request, ttlMs: 1 } : request)
  }
}

class ReplicasIgnored extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, minReplicas: 0 })
  }
}

class ReplicasOfRenewalsIgnored extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    return super.renew(name, id, ttlMs)
  }
}

export const BROKEN_LEASES: readonly BrokenStore[] = [
  [ExpiryCountedFromTheReply, 'leases: does not grant the lock to another claim before validUntilMs'],
  [RenewalCountedFromTheReply, 'leases: extends the lease to ttlMs from the time of the renewal'],
  [LeaseTooShort, 'leases: expires a lease that is not renewed soon after validUntilMs'],
  [RenewalTooShort, 'leases: extends the lease to ttlMs from the time of the renewal'],
  [RenewRecreates, 'leases: replies lost to the renewal of a lost lock and does not recreate it'],
  [RenewAlwaysReportsHeld, 'leases: replies lost to the renewal of a lost lock and does not recreate it'],
  [RenewShortens, 'leases: never shortens a lease on renewal'],
  [TokenDoesNotGrow, 'tokens: increases the token with every grant, even in rapid succession'],
  [TokenHasOneSecondResolution, 'tokens: increases the token with every grant, even in rapid succession'],
  [TokenResetsAfterForceRelease, 'tokens: increases the token after a lease expires and after forceRelease'],
  [StaleOwnerMayRelease, 'leases: does not let an expired holder renew or release the lock of the next holder'],
  [AnyIdOfASessionMayRelease, 'releases: ignores a release by an unknown id, by a waiter'],
  [ReleaseDoesNotGrant, 'grants: grants the lock to the next waiter on release and notifies it, across processes'],
  [PermitLeak, 'traffic: leaks no permits over many rounds of multi-permit claims'],
  [AbortLosesAGrant, 'releases: passes the grant to the next waiter if a waiter cancels just as it is granted'],
  [CancelLeavesWaiterQueued, 'releases: removes a canceled waiter from the queue and does not notify it'],
  [LateRequestIsGranted, 'releases: replies withdrawn to a request that arrives after its cancellation, without affecting other claims'],
  [AbsentReleaseLeavesTombstone, 'releases: ignores a release by an unknown id, by a waiter'],
  [KeepMsIgnored, 'releases: keeps the lock held for keepMs and then frees it'],
  [KeepsForTheWholeLease, 'releases: keeps the lock held for keepMs and then frees it'],
  [IdNotIdempotent, 'requests: returns the existing grant when a holder resends its request'],
  [IdOfAWaiterNotIdempotent, 'requests: keeps the queue position when a waiter resends its request'],
  [HoldersRequestCountsTwice, 'requests: counts the permits of a resent request only once'],
  [ReplicasIgnored, 'claims: rejects a claim and a renewal whose minReplicas cannot be met, and releases the unconfirmed grant'],
  [ReplicasOfRenewalsIgnored, 'claims: rejects a claim and a renewal whose minReplicas cannot be met, and releases the unconfirmed grant'],
  [RetryDoesNotExtendLease, 'requests: restarts the lease when a holder resends its request'],
]
