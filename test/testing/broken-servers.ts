/** Faults that appear when the server's wall clock is changed or the server is out of memory. */

import {
  type ClaimReply,
  type ClaimRequest,
  type DowngradeReply,
  type HolderUpdate,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  StoreFailure,
} from '../../src/memory.js'
import { type BrokenStore, DelegatingStore } from './delegating-store.js'

const YEAR_MS = 365 * 24 * 3_600_000

class LeasesExpireByWallClock extends DelegatingStore {
  override async setClock(aheadMs: number): Promise<void> {
    const rollbackMs = this.clockOffsetMs - aheadMs
    await super.setClock(aheadMs)
    const { held } = await this.query({})
    for (const { name, id, expiresInMs } of held) if (rollbackMs > 0) await this.inner.renew(name, id, expiresInMs + rollbackMs)
  }
}

class TokensFollowWallClock extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const reply = await super.acquire(request)
    return reply.status === 'granted' ? { ...reply, fencingToken: reply.fencingToken + this.clockOffsetMs * 1_000 } : reply
  }
}

class LargeClockSkewIsAConflict extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    if (Math.abs(this.clockOffsetMs) > 3 * YEAR_MS) return Promise.reject(new StoreFailure('conflict', 'a hash that is not ours'))
    return super.acquire(request)
  }
}

/** Caches results itself, and expires them by the wall clock. */
class ResultsExpireByWallClock extends DelegatingStore {
  private last: { readonly outcome: string; readonly untilMs: number } | undefined

  private get wallClockMs(): number {
    return this.clock.now() + this.clockOffsetMs
  }

  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const reply = await super.release(name, id, options)
    const { text: outcome, keepMs } = options?.outcome ?? {}
    if (outcome !== undefined && reply.status === 'released') this.last = { outcome, untilMs: this.wallClockMs + (keepMs ?? 0) }
    return reply
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { last } = this
    const isCached = request.acceptCachedResult === true && request.ticket === 0 && last !== undefined && this.wallClockMs < last.untilMs
    return isCached && last.untilMs - this.wallClockMs > 1_000 ? { status: 'known', outcome: last.outcome } : super.acquire(request)
  }
}

class TicketsFollowWallClock extends DelegatingStore {
  private last: string | undefined

  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    this.last = options?.outcome?.text ?? this.last
    return super.release(name, id, options)
  }

  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const seemsEarlier = request.acceptCachedResult === true && request.ticket > 0 && this.clockOffsetMs < 0
    return seemsEarlier && this.last !== undefined ? { status: 'known', outcome: this.last } : super.acquire(request)
  }
}

/** Rejects with the error that Redis returns when it has reached `maxmemory`. */
const rejectOutOfMemory = () => Promise.reject(new StoreFailure('refused', "OOM command not allowed when used memory > 'maxmemory'."))

class HolderUpdatesNeedMemory extends DelegatingStore {
  override renew(name: string, id: string, ttlMs: number, holder?: HolderUpdate): Promise<RenewReply> {
    return this.isOutOfMemory && holder !== undefined ? rejectOutOfMemory() : super.renew(name, id, ttlMs, holder)
  }
}

class ReleasesNeedMemory extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.isOutOfMemory && options?.fencingToken !== undefined ? rejectOutOfMemory() : super.release(name, id, options)
  }
}

class WaitersNeedMemory extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return this.isOutOfMemory && request.ticket > 0 ? rejectOutOfMemory() : super.acquire(request)
  }
}

class CancellationsNeedMemory extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.isOutOfMemory && options?.withdraw ? Promise.resolve({ status: 'absent' }) : super.release(name, id, options)
  }
}

class DowngradesNeedMemory extends DelegatingStore {
  override downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    return this.isOutOfMemory ? rejectOutOfMemory() : super.downgrade(name, id, fencingToken)
  }
}

class ResultsNeedMemory extends DelegatingStore {
  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return this.isOutOfMemory && options?.outcome !== undefined ? rejectOutOfMemory() : super.release(name, id, options)
  }
}

export const BROKEN_SERVERS: readonly BrokenStore[] = [
  [LeasesExpireByWallClock, 'dates: expires a lease on time when the clock is set back'],
  [TokensFollowWallClock, 'dates: grants locks with increasing tokens across clock changes'],
  [ResultsExpireByWallClock, 'dates: expires a cached result on time when the clock is set back'],
  [TicketsFollowWallClock, 'dates: does not deliver an earlier result to a claim that queues after the clock is set back'],
  [HolderUpdatesNeedMemory, 'full memory: renews a lock, including after a local handoff'],
  [ReleasesNeedMemory, 'full memory: releases a lock with its last token and grants the next waiter'],
  [WaitersNeedMemory, 'full memory: keeps the queue positions of waiters'],
  [CancellationsNeedMemory, 'full memory: cancels a claim, so that its delayed request is not granted'],
  [DowngradesNeedMemory, 'full memory: downgrades an exclusive holder to a reader'],
  [ResultsNeedMemory, 'full memory: stores, delivers and forgets a cached result'],
  [LargeClockSkewIsAConflict, 'dates: grants locks with increasing tokens across clock changes'],
]
