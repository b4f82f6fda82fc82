/** Faults in `query()`, `forceRelease()`, lock names and error types. */

import type { ClaimReply, ClaimRequest, ReleaseOptions, ReleaseReply, RenewReply, SessionListener, StoreFilter } from '../../src/memory.js'
import { type BrokenStore, bindListener, DelegatingStore } from './delegating-store.js'

class ForceReleaseDoesNotNotify extends DelegatingStore {
  override listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    return super.listen(session, { ...bindListener(listener), changed: () => undefined })
  }
}

class ForceReleaseRemovesOneHolder extends DelegatingStore {
  override async forceRelease(name: string): Promise<number> {
    const { held } = await this.inner.query({ name })
    const first = held[0]
    return first && (await super.release(name, first.id)).status === 'released' ? 1 : 0
  }
}

class ForceReleaseIgnoresHolderId extends DelegatingStore {
  override forceRelease(name: string, _id?: string): Promise<number> {
    return super.forceRelease(name)
  }
}

/** Performs an ordinary release, so the holder is not notified. */
class ForceReleaseOfHolderDoesNotNotify extends DelegatingStore {
  override async forceRelease(name: string, id?: string): Promise<number> {
    if (id === undefined) return super.forceRelease(name)
    return (await super.release(name, id)).status === 'released' ? 1 : 0
  }
}

class QueryShowsHoldersOnly extends DelegatingStore {
  override async query(filter: StoreFilter) {
    return { held: (await super.query(filter)).held, pending: [] }
  }
}

class PrefixIsAPattern extends DelegatingStore {
  override async query(filter: StoreFilter) {
    const { held, pending } = await super.query({ ...filter, prefix: undefined })
    const pattern = (filter.prefix ?? '')
      .replace(/[\\{}()|^$+.]/g, '\\$&')
      .replaceAll('*', '.*')
      .replaceAll('?', '.')
    const prefixPattern = new RegExp(`^${/\[[^\]]*$/.test(pattern) ? '' : pattern}`, 's')
    return {
      held: held.filter((entry) => prefixPattern.test(entry.name)),
      pending: pending.filter((entry) => prefixPattern.test(entry.name)),
    }
  }
}

abstract class NamesCollide extends DelegatingStore {
  abstract encode(name: string): string

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, name: this.encode(request.name) })
  }

  override renew(name: string, id: string, ttlMs: number): Promise<RenewReply> {
    return super.renew(this.encode(name), id, ttlMs)
  }

  override release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    return super.release(this.encode(name), id, options)
  }

  override forceRelease(name: string): Promise<number> {
    return super.forceRelease(this.encode(name))
  }
}

class NamesAreTrimmed extends NamesCollide {
  encode = (name: string) => name.trim()
}

class BracesBecomePercents extends NamesCollide {
  encode = (name: string) => name.replaceAll('{', '%7B').replaceAll('}', '%7D')
}

class NamesAreNormalized extends NamesCollide {
  encode = (name: string) => name.normalize('NFC')
}

class ThrowsPlainErrors extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    try {
      return await super.acquire(request)
    } catch (error) {
      throw new Error(String(error))
    }
  }
}

export const BROKEN_QUERIES: readonly BrokenStore[] = [
  [ForceReleaseDoesNotNotify, 'overview: forceRelease removes and notifies all holders, and grants the next waiter'],
  [ForceReleaseRemovesOneHolder, 'overview: forceRelease removes and notifies all holders, and grants the next waiter'],
  [ForceReleaseIgnoresHolderId, 'overview: forceRelease with an id removes only that holder, and grants the next waiter'],
  [ForceReleaseOfHolderDoesNotNotify, 'overview: forceRelease with an id removes only that holder, and grants the next waiter'],
  [QueryShowsHoldersOnly, 'overview: query returns waiters with the fields of their requests, in queue order'],
  [PrefixIsAPattern, 'overview: query returns all locks, or filters them by name or prefix'],
  [NamesAreTrimmed, 'names: treats every string as a distinct lock name'],
  [BracesBecomePercents, 'names: treats every string as a distinct lock name'],
  [NamesAreNormalized, 'names: treats every string as a distinct lock name'],
  [ThrowsPlainErrors, 'overview: rejects every call with a StoreFailure after close, and allows a second close'],
]
