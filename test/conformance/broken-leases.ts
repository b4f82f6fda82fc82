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
  [ExpiryCountedFromTheReply, 'leases: nobody else gets in before the end'],
  [RenewalCountedFromTheReply, 'leases: a renewal makes the lease last that long from now'],
  [LeaseTooShort, 'leases: a lease that is not renewed ends'],
  [RenewalTooShort, 'leases: a renewal makes the lease last that long from now'],
  [RenewRecreates, 'leases: a renewal of what is lost'],
  [RenewAlwaysReportsHeld, 'leases: a renewal of what is lost'],
  [RenewShortens, 'leases: a renewal never shortens'],
  [TokenDoesNotGrow, 'tokens: tokens grow from grant to grant'],
  [TokenHasOneSecondResolution, 'tokens: tokens grow from grant to grant'],
  [TokenResetsAfterForceRelease, 'tokens: tokens grow across'],
  [StaleOwnerMayRelease, 'leases: after the end of a lease its holder may neither'],
  [AnyIdOfASessionMayRelease, 'releases: whoever holds nothing releases nothing'],
  [ReleaseDoesNotGrant, 'grants: a release grants to the next and tells it'],
  [PermitLeak, 'traffic: no permit leaks'],
  [AbortLosesAGrant, 'releases: a waiter that is withdrawn just as it was granted'],
  [CancelLeavesWaiterQueued, 'releases: a waiter that is withdrawn is out of the queue'],
  [LateRequestIsGranted, 'releases: a request that comes after its withdrawal is refused, and harms'],
  [AbsentReleaseLeavesTombstone, 'releases: whoever holds nothing releases nothing'],
  [KeepMsIgnored, 'releases: a kept name stays taken'],
  [KeepsForTheWholeLease, 'releases: a kept name stays taken'],
  [IdNotIdempotent, 'requests: the request of a holder, sent again, finds its own grant'],
  [IdOfAWaiterNotIdempotent, 'requests: the request of a waiter, sent again, finds its own place'],
  [HoldersRequestCountsTwice, 'requests: permits are counted once'],
  [ReplicasIgnored, 'claims: more replicas than there are'],
  [ReplicasOfRenewalsIgnored, 'claims: more replicas than there are'],
  [RetryDoesNotExtendLease, 'requests: the request of a holder, sent again, makes its lease whole'],
]
