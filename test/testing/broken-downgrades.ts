/** Downgrade faults: a gap between the write lock and the read lock, a lost lease or token, or downgrading the wrong holder. */

import type { DowngradeReply, RenewReply } from '../../src/memory.js'
import { type BrokenStore, DelegatingStore } from './delegating-store.js'

const READER = { mode: 'counted', permits: 1, limit: 0, priority: 0, ticket: 0, queue: false, info: '' } as const

class DowngradeIsNoOp extends DelegatingStore {
  override async downgrade(name: string, id: string): Promise<DowngradeReply> {
    const { status } = await this.inner.renew(name, id, 1)
    return { status }
  }
}

/** Downgrades in two steps, between which another writer can acquire the lock. */
class DowngradeIsNotAtomic extends DelegatingStore {
  override async downgrade(name: string, id: string): Promise<DowngradeReply> {
    await this.inner.release(name, id)
    const reply = await this.inner.acquire({ ...READER, name, id, ttlMs: 60_000 })
    return { status: reply.status === 'granted' ? 'held' : 'lost' }
  }
}

class DowngradeRestartsLease extends DelegatingStore {
  override async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    await this.inner.renew(name, id, 60_000)
    return super.downgrade(name, id, fencingToken)
  }
}

class DowngradedLockCannotRenew extends DelegatingStore {
  private readonly readers = new Set<string>()

  override downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    this.readers.add(id)
    return super.downgrade(name, id, fencingToken)
  }

  override async renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    return this.readers.has(id) ? { status: 'lost' } : super.renew(name, id, ttlMs)
  }
}

class DowngradeIgnoresToken extends DelegatingStore {
  override downgrade(name: string, id: string): Promise<DowngradeReply> {
    return super.downgrade(name, id, 0)
  }
}

class DowngradeOfReaderReportsLost extends DelegatingStore {
  override async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    const { held } = await this.inner.query({ name })
    const isWriter = held.some((holder) => holder.id === id && holder.mode === 'exclusive')
    return isWriter ? super.downgrade(name, id, fencingToken) : { status: 'lost' }
  }
}

class NonHolderMayDowngrade extends DelegatingStore {
  override async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    const { held } = await this.inner.query({ name })
    return super.downgrade(name, held[0]?.id ?? id, fencingToken)
  }
}

class DowngradeIgnoresLimitConflict extends DelegatingStore {
  override async downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    const reply = await super.downgrade(name, id, fencingToken)
    return reply.status === 'conflict' ? { status: 'held' } : reply
  }
}

export const BROKEN_DOWNGRADES: readonly BrokenStore[] = [
  [DowngradeIsNoOp, 'downgrades: grants queued readers up to the first queued writer'],
  [DowngradeIsNotAtomic, 'downgrades: does not let a writer at the head of the queue acquire the lock during the downgrade'],
  [DowngradeRestartsLease, 'downgrades: preserves the lease and allows its renewal'],
  [DowngradedLockCannotRenew, 'downgrades: preserves the lease and allows its renewal'],
  [DowngradeIgnoresToken, 'downgrades: gives later readers a larger token than the last one that the writer used'],
  [DowngradeOfReaderReportsLost, 'downgrades: is idempotent and has no effect on a reader'],
  [NonHolderMayDowngrade, 'downgrades: replies lost to an id that does not hold the lock'],
  [DowngradeIgnoresLimitConflict, 'downgrades: replies conflict and changes nothing while semaphore claims wait'],
]
