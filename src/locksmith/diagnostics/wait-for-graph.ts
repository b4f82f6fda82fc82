/**
 * Looks for claims that wait for each other in a circle. A claim that waits inside a section tells the server which locks the section
 * holds. So one can find all claims that may depend on a claim: those that wait for these locks, then those that wait for the locks around
 * them, and so on. Claims that somebody else can let in are removed, then those that depend on them. The claims that are left wait for
 * ever.
 */

import { type LockInfo, type NestedWait, parseNestedWait, toHolderInfo } from '../../locks/lock-info.js'
import type { HolderRecord, StoreFilter, StoreSnapshot, WaiterRecord } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'

/** No more locks than this are looked at. Most circles have two. */
const MOST_NAMES = 30

export interface DeadlockCycle {
  /** The locks in it, with their holders. Each holder waits for the next lock, and the claim that looked is inside a section with the last one. */
  readonly locks: readonly LockInfo[]
  /** How many claims in it have waited for a shorter time than the one that looked. */
  readonly newerWaiters: number
  /** Changes when other claims wait, or for other holders. */
  readonly signature: string
}

/** A claim that waits, with what it tells about that, and the holders of the lock. */
interface WaiterNode {
  readonly record: WaiterRecord
  readonly wait: NestedWait
  readonly holders: readonly HolderRecord[]
}

/** Claims that wait, and the locks that the sections around them hold. */
class WaitForGraph {
  readonly nodes = new Set<WaiterNode>()
  /** For the id of each of these locks, the claim inside. */
  private readonly around = new Map<string, WaiterNode>()

  add(waiting: WaiterNode): void {
    this.nodes.add(waiting)
    for (const { id } of waiting.wait.heldLocks) this.around.set(id, waiting)
  }

  /** Removes all claims that can go on if others do. */
  removeUnblocked(): void {
    for (let free = this.free(); free !== undefined; free = this.free()) {
      this.nodes.delete(free)
      for (const { id } of free.wait.heldLocks) this.around.delete(id)
    }
  }

  private free(): WaiterNode | undefined {
    return [...this.nodes].find((waiting) => this.getBlockers(waiting) === undefined)
  }

  /**
   * The holders that keep the claim from going on, and wait themselves: one that excludes it, or all that leave it no room in a semaphore.
   * Undefined: other holders may let it in.
   */
  getBlockers({ record, holders: held }: WaiterNode): readonly HolderRecord[] | undefined {
    const ours = held.filter(({ id }) => this.around.has(toPublicId(id)))
    const excluding = ours.find(({ mode }) => mode === 'exclusive' || record.mode === 'exclusive')
    if (excluding !== undefined) return [excluding]
    const used = ours.reduce((sum, { permits }) => sum + permits, 0)
    return record.limit > 0 && used > 0 && used + record.permits > record.limit ? ours : undefined
  }

  getNestedWaiter({ id }: HolderRecord): WaiterNode {
    return this.around.get(toPublicId(id)) as WaiterNode
  }
}

/**
 * Looks for a circle that a claim is in.
 *
 * @param name the lock that the claim waits for
 * @param id the claim's id in the server
 */
export async function findDeadlockCycle(
  name: string,
  id: string,
  query: (filter: StoreFilter) => Promise<StoreSnapshot>,
): Promise<DeadlockCycle | undefined> {
  const { held, pending } = await query({ name })
  const record = pending.find((waiter) => waiter.id === id)
  const wait = record && parseNestedWait(record.info)
  if (record === undefined || wait === undefined) return undefined
  const own = { record, wait, holders: held }
  const waitings = new WaitForGraph()
  waitings.add(own)
  // It waits for a lock that its own section holds. That is no circle with others.
  if (waitings.getBlockers(own) !== undefined) return undefined
  const seen = new Set([id])
  const names = new Set<string>()
  // The set grows in this loop, which also visits what is added.
  for (const { wait: its } of waitings.nodes) {
    for (const hold of its.heldLocks) {
      if (names.has(hold.name)) continue
      if (names.add(hold.name).size > MOST_NAMES) return undefined
      const found = await query({ name: hold.name })
      for (const one of found.pending) {
        const told = seen.has(one.id) ? undefined : parseNestedWait(one.info)
        if (told !== undefined) waitings.add({ record: one, wait: told, holders: found.held })
        seen.add(one.id)
      }
    }
  }
  waitings.removeUnblocked()
  return waitings.nodes.has(own) ? circleOf(own, waitings) : undefined
}

/** The circle that a claim is in, out of all claims that are stuck. */
function circleOf(own: WaiterNode, stuck: WaitForGraph): DeadlockCycle {
  const claims = new Set([own])
  const holders = new Set<HolderRecord>()
  // The set grows in this loop, which also visits what is added.
  for (const claim of claims) {
    for (const holder of stuck.getBlockers(claim) ?? []) {
      holders.add(holder)
      claims.add(stuck.getNestedWaiter(holder))
    }
  }
  const isYounger = ({ record, wait }: WaiterNode): boolean =>
    wait.sinceMs > own.wait.sinceMs || (wait.sinceMs === own.wait.sinceMs && record.id > own.record.id)
  const ids = [...claims].map(({ record }) => record.id).concat([...holders].map(({ id }) => id))
  return { locks: [...holders].map(toHolderInfo), newerWaiters: [...claims].filter(isYounger).length, signature: ids.join() }
}
