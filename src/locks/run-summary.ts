/**
 * Presents the entries of `query()` as the runs of workflows, for the command line and the dashboard.
 *
 * The requests of one locksmith share an entry in a lock's queue, which names only the first owner. The other idempotent requests are
 * known from their idempotent turns.
 */

import { getTurn } from '../labels.js'
import { forEachYielding, mapYielding } from '../util/async/yielding.js'
import type { LockGroup } from './limiter-summary.js'
import type { LockInfo } from './lock-info.js'

/** The holders of the turns for one lock, by `clientId` and then by owner. */
type Attempts = Map<string, Map<string, LockInfo>>

export const isTurn = ({ held, pending }: LockGroup): boolean => getTurn(held[0] ?? pending[0]) !== undefined

/** Applies {@link withWaitingRuns} to each lock. @param holders includes the holders of the turns */
export async function addWaitingRuns<Lock extends LockGroup>(locks: readonly Lock[], holders: readonly LockInfo[]): Promise<Lock[]> {
  const attemptsByLock = new Map<string, Attempts>()
  await forEachYielding(holders, (holder) => {
    const turn = getTurn(holder)
    if (turn === undefined) return
    const attempts: Attempts = attemptsByLock.get(turn.lock) ?? new Map()
    attempts.set(holder.clientId, (attempts.get(holder.clientId) ?? new Map()).set(turn.owner, holder))
    attemptsByLock.set(turn.lock, attempts)
  })
  return mapYielding(locks, (lock) => withWaitingRuns(lock, attemptsByLock.get(lock.name)))
}

/**
 * Returns the lock with one waiter for each known owner. Requests that wait in their process follow the store's queue, oldest first.
 * They have no `position`, and their mode is unknown. Those whose owner is unknown too are one entry, with `claims`.
 */
export function withWaitingRuns<Lock extends LockGroup>(lock: Lock, attempts?: Attempts): Lock {
  if (lock.limiter !== undefined || lock.pending.length === 0) return lock
  // A request for several names keeps the turns of those that it has acquired.
  const listedOwners = new Set([...lock.held, ...lock.pending].map(({ owner }) => owner))
  // One entry of each locksmith counts the requests that have none.
  const sharedEntries = new Map<string, LockInfo>()
  for (const entry of lock.pending)
    if (entry.claims !== undefined || !sharedEntries.has(entry.clientId)) sharedEntries.set(entry.clientId, entry)
  const local: LockInfo[] = []
  const queued = lock.pending.map((entry): LockInfo => {
    if (entry.rateLimiter !== undefined || sharedEntries.get(entry.clientId) !== entry) return entry
    const { claims = 1, ...first } = entry
    const { owner: firstOwner, position, priority, metadata, waitingMs = 0, ...common } = first
    const turns = attempts?.get(entry.clientId)
    const others = [...(turns ?? [])].filter(([owner]) => !listedOwners.has(owner))
    for (const [owner, { heldMs = 0 }] of others) local.push({ ...common, owner, waitingMs: heldMs })
    // This can be negative, because the store learns the count with a delay.
    const unknownCount = claims - 1 - others.length
    if (firstOwner === undefined) return unknownCount > 0 ? { ...first, claims: unknownCount + 1 } : first
    if (unknownCount > 0) local.push({ ...common, claims: unknownCount })
    // The first run may have waited in its process before.
    return { ...first, waitingMs: Math.max(waitingMs, turns?.get(firstOwner)?.heldMs ?? 0) }
  })
  return { ...lock, pending: queued.concat(local.sort((a, b) => (b.waitingMs ?? -1) - (a.waitingMs ?? -1))) }
}
