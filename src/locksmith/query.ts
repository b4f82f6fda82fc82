/** Implements `query()`: merges the store's holders and waiters with the acquire calls (claims) that only this process knows about. */

import type { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import type { PendingClaim } from '../acquire/wait-queue.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import type { SessionContext } from '../lease/session-context.js'
import type { GracePeriod } from '../store/loss-monitor.js'
import type { StoreFilter, StoreSnapshot, WaiterRecord } from '../store/store.js'
import { withTimeout } from '../util/async/timeout.js'
import { forEachYielding, mapYielding } from '../util/async/yielding.js'

/** How much longer than its listing a query may take to read the grace period. */
const MAX_GRACE_READ_MS = 1_000

export async function queryLocks(
  filter: StoreFilter,
  { store, clock }: SessionContext,
  leaseManager: LeaseManager,
  coordinator: AcquireCoordinator,
): Promise<StoreSnapshot> {
  // Earlier claims must appear in the result. If the store has never responded, waiting for them would only delay the error.
  const requestsSent = store.hasAnswered && filter.holdersOnly !== true ? coordinator.whenRequestsSent(filter.name) : undefined
  if (requestsSent !== undefined) await requestsSent

  const { held, pending } = await store.query(filter)
  const nowMs = clock.now()
  const localOnly = filter.holdersOnly === true ? [] : coordinator.getLocalOnlyClaims(filter.name)
  // The store has one waiter for several local claims. They are listed individually here, so each shows its own info.
  const waiters = await mapYielding(pending, (record) => {
    const waiter = coordinator.getWaiter(record.id)
    return waiter === undefined ? record : { ...record, info: waiter.currentInfo, ageMs: Math.floor(nowMs - waiter.startedAtMs) }
  })
  return {
    held: await mapYielding(held, (record) => {
      const lease = leaseManager.get(record.id)
      if (lease === undefined || lease.belongsTo === 'owner') return record
      if (lease.fencingToken === record.fencingToken && !lease.sharedGrant.wasHandedOff) return record

      // After a handoff, the store has the age of an earlier local holder, and for a time its token.
      const ageMs = Math.max(0, Math.floor(nowMs - lease.grantedAtMs))
      return { ...record, fencingToken: lease.fencingToken, info: lease.terms.info, ageMs }
    }),
    pending: filter.holdersOnly === true ? [] : await mergeLocalClaims(waiters, localOnly, filter, nowMs),
  }
}

/** Reads the running grace period while `listing` is under way. That only explains the listing, so a failed or late read counts as none. */
export async function readGracePeriod({ store, clock }: SessionContext, listing?: Promise<unknown>): Promise<GracePeriod | undefined> {
  const read = store.lossMonitor?.findGracePeriod().catch(() => undefined)
  if (read === undefined) return undefined

  await listing
  return withTimeout(MAX_GRACE_READ_MS, clock, read, () => new Error('no answer')).catch(() => undefined)
}

/** Inserts the claims that the store does not know about at the positions they would have in its queue. */
async function mergeLocalClaims(
  waiters: WaiterRecord[],
  localOnly: readonly PendingClaim[],
  { name, prefix = '' }: StoreFilter,
  nowMs: number,
): Promise<WaiterRecord[]> {
  const matching = name !== undefined ? localOnly : localOnly.filter(({ claim }) => claim.name.startsWith(prefix))
  if (matching.length === 0) return waiters

  const queues = new Map<string, WaiterRecord[]>()
  const getQueue = (lockName: string): WaiterRecord[] => {
    const queue = queues.get(lockName) ?? []
    queues.set(lockName, queue)
    return queue
  }
  await forEachYielding(waiters, (record) => getQueue(record.name).push(record))
  await forEachYielding(matching, ({ id, claim, startedAtMs }) => {
    const { mode, permits, priority, info } = claim
    const limit = mode === 'exclusive' ? 1 : claim.limit
    const ageMs = Math.floor(nowMs - startedAtMs)
    const queue = getQueue(claim.name)
    const predecessor = queue.findLastIndex((other) => other.priority >= priority)
    queue.splice(predecessor + 1, 0, { name: claim.name, id, mode, permits, limit, info, priority, position: 0, ageMs })
  })

  const merged: WaiterRecord[] = []
  await forEachYielding(queues.values(), (queue) => {
    for (const [i, record] of queue.entries()) merged.push({ ...record, position: i + 1 })
  })
  return merged
}
