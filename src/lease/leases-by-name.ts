/** Indexes the leases of a locksmith by lock name, to find those that cannot be held at the same time as a new grant. */

import { CompactingMap } from '../util/collections/compacting-map.js'
import type { Lease } from './lease.js'

export class LeasesByName {
  /** A name's only lease is stored without a Set, which would cost as much as the rest of a local handoff. */
  private readonly entries = new CompactingMap<string, Lease | { readonly leases: Set<Lease>; permits: number }>()

  add(lease: Lease): void {
    const { name } = lease.terms
    const existing = this.entries.get(name)
    if (existing === undefined) return this.entries.set(name, lease)
    const group = 'leases' in existing ? existing : { leases: new Set([existing]), permits: getPermits(existing) }
    group.leases.add(lease)
    group.permits += getPermits(lease)
    this.entries.set(name, group)
  }

  delete(lease: Lease): void {
    const { name } = lease.terms
    const entry = this.entries.get(name)
    if (entry === undefined || !('leases' in entry) || entry.leases.size === 1) return this.entries.delete(name)
    entry.leases.delete(lease)
    entry.permits -= getPermits(lease)
  }

  /** Returns the other leases of the name if the store cannot have had all of them when it granted this one. */
  getConflicting(lease: Lease): Lease[] | undefined {
    const entry = this.entries.get(lease.terms.name)
    if (entry === undefined || !('leases' in entry)) return undefined

    const [oldest] = entry.leases
    const { mode, limit } = lease.sharedGrant.request
    const hasExclusive = mode === 'exclusive' || oldest?.sharedGrant.request.mode === 'exclusive'
    const exceedsLimit = limit > 0 && entry.permits > limit
    const isConflict = hasExclusive || exceedsLimit
    return isConflict ? [...entry.leases].filter((other) => other !== lease) : undefined
  }
}

function getPermits({ sharedGrant }: Lease): number {
  return sharedGrant.request.permits
}
