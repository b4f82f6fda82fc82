/** Who holds locks and who waits: what the server knows, and what only this process knows about its own claims. */

import type { PendingClaim } from '../acquire/name-queue.js'
import type { WaitingRoom } from '../acquire/waiting-room.js'
import type { Keeper } from '../lease/keeper.js'
import type { LockStore, StoreFilter, StoreOverview, WaiterRecord } from '../store/store.js'
import type { Clock } from '../util/clock.js'
import { forEachInSlices, mapInSlices } from '../util/slices.js'

export async function overview(
  filter: StoreFilter,
  store: LockStore,
  keeper: Keeper,
  room: WaitingRoom,
  clock: Clock,
): Promise<StoreOverview> {
  // Claims that were made before this query must be in its answer. Not if the server has never answered: that would only put off the error.
  const asked = store.hasAnswered && filter.holdersOnly !== true ? room.whenAsked(filter.name) : undefined
  if (asked !== undefined) await asked
  const { held, pending } = await store.query(filter)
  const nowMs = clock.now()
  const unseated = filter.holdersOnly === true ? [] : room.unseated(filter.name)
  // The server knows one waiter for several claims of this process. They are listed one by one here, so show its own text for each.
  const own = await mapInSlices(pending, (record) => {
    const info = room.infoOf(record.id)
    return info === undefined ? record : { ...record, info }
  })
  return {
    held: await mapInSlices(held, (record) => {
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
  await forEachInSlices(known, (record) => queueOf(record.name).push(record))
  await forEachInSlices(unknown, ({ id, claim, startedAtMs }) => {
    const { mode, permits, priority, info } = claim
    const limit = mode === 'exclusive' ? 1 : claim.limit
    const ageMs = Math.floor(nowMs - startedAtMs)
    const queue = queueOf(claim.name)
    const behind = queue.findLastIndex((other) => other.priority >= priority)
    queue.splice(behind + 1, 0, { name: claim.name, id, mode, permits, limit, info, priority, position: 0, ageMs })
  })
  const all: WaiterRecord[] = []
  await forEachInSlices(queues.values(), (queue) => {
    for (const [i, record] of queue.entries()) all.push({ ...record, position: i + 1 })
  })
  return all
}
