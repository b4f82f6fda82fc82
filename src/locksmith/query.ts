/** Who holds locks and who waits: what the server knows, and what only this process knows about its own claims. */

import type { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import type { PendingClaim } from '../acquire/wait-queue.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import type { LockStore, StoreFilter, StoreSnapshot, WaiterRecord } from '../store/store.js'
import { forEachYielding, mapYielding } from '../util/async/yielding.js'
import type { Clock } from '../util/time/clock.js'

export async function queryLocks(
  filter: StoreFilter,
  store: LockStore,
  keeper: LeaseManager,
  room: AcquireCoordinator,
  clock: Clock,
): Promise<StoreSnapshot> {
  // Claims that were made before this query must be in its answer. Not if the server has never answered: that would only put off the error.
  const asked = store.hasResponded && filter.holdersOnly !== true ? room.whenRequestsSent(filter.name) : undefined
  if (asked !== undefined) await asked
  const { held, pending } = await store.query(filter)
  const nowMs = clock.now()
  const unseated = filter.holdersOnly === true ? [] : room.getLocalOnlyClaims(filter.name)
  // The server knows one waiter for several claims of this process. They are listed one by one here, so show its own text for each.
  const own = await mapYielding(pending, (record) => {
    const info = room.getWaiterInfo(record.id)
    return info === undefined ? record : { ...record, info }
  })
  return {
    held: await mapYielding(held, (record) => {
      const lease = keeper.get(record.id)
      if (lease === undefined || lease.fencingToken === record.fencingToken) return record
      return { ...record, fencingToken: lease.fencingToken, info: lease.terms.info, ageMs: Math.floor(nowMs - lease.grantedAtMs) }
    }),
    pending: filter.holdersOnly === true ? [] : await withUnseated(own, unseated, filter, nowMs),
  }
}

/** Adds the claims that the server does not know, at the places that they would have in its queue. */
async function withUnseated(
  known: WaiterRecord[],
  unseated: readonly PendingClaim[],
  { name, prefix = '' }: StoreFilter,
  nowMs: number,
): Promise<WaiterRecord[]> {
  const unknown = name !== undefined ? unseated : unseated.filter(({ claim }) => claim.name.startsWith(prefix))
  if (unknown.length === 0) return known
  const queues = new Map<string, WaiterRecord[]>()
  const queueOf = (of: string) => queues.get(of) ?? (queues.set(of, []).get(of) as WaiterRecord[])
  await forEachYielding(known, (record) => queueOf(record.name).push(record))
  await forEachYielding(unknown, ({ id, claim, startedAtMs }) => {
    const { mode, permits, priority, info } = claim
    const limit = mode === 'exclusive' ? 1 : claim.limit
    const ageMs = Math.floor(nowMs - startedAtMs)
    const queue = queueOf(claim.name)
    const behind = queue.findLastIndex((other) => other.priority >= priority)
    queue.splice(behind + 1, 0, { name: claim.name, id, mode, permits, limit, info, priority, position: 0, ageMs })
  })
  const all: WaiterRecord[] = []
  await forEachYielding(queues.values(), (queue) => {
    for (const [i, record] of queue.entries()) all.push({ ...record, position: i + 1 })
  })
  return all
}
