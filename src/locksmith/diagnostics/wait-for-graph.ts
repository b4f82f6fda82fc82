/**
 * Searches the wait-for graph for a deadlock cycle. An acquire call (claim) that waits inside a locked callback (section) publishes the
 * section's locks. The search collects the claims that wait for those locks, then the claims that wait for their enclosing locks, and so
 * on. It then repeatedly removes every claim that can still be granted. The remaining claims are deadlocked.
 */

import { type LockInfo, type NestedWait, parseNestedWait, toHolderInfo } from '../../locks/lock-info.js'
import type { HolderRecord, StoreFilter, StoreSnapshot, WaiterRecord } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'

/** The maximum number of locks to inspect. Most cycles have two. */
const MAX_NAMES = 30

export interface DeadlockCycle {
  /** The locks in the cycle, with their holders. Each holder waits for the next lock, and the searching claim's section holds the last. */
  readonly locks: readonly LockInfo[]
  /** How many claims in the cycle started waiting after the searching claim. */
  readonly newerWaiters: number
  /** Changes whenever the waiters or holders in the cycle change. */
  readonly signature: string
}

/** A waiting claim, its published wait information, and the holders of the lock that it waits for. */
interface WaiterNode {
  readonly record: WaiterRecord
  readonly wait: NestedWait
  readonly holders: readonly HolderRecord[]
}

/** Waiting claims, linked by the locks that their enclosing sections hold. */
class WaitForGraph {
  readonly nodes = new Set<WaiterNode>()
  /** Maps the ID of each enclosing lock to the claim that waits inside its section. */
  private readonly waiterByLockId = new Map<string, WaiterNode>()

  add(node: WaiterNode): void {
    this.nodes.add(node)
    for (const { id } of node.wait.heldLocks) this.waiterByLockId.set(id, node)
  }

  /** Removes every claim that can eventually be granted. */
  removeUnblocked(): void {
    for (let node = this.findUnblocked(); node !== undefined; node = this.findUnblocked()) {
      this.nodes.delete(node)
      for (const { id } of node.wait.heldLocks) this.waiterByLockId.delete(id)
    }
  }

  private findUnblocked(): WaiterNode | undefined {
    return [...this.nodes].find((node) => this.getBlockers(node) === undefined)
  }

  /**
   * Returns the holders that block a claim and are waiting themselves: one that excludes it, or all that together exhaust a semaphore.
   * Returns undefined if the claim can be granted once other holders release.
   */
  getBlockers({ record, holders }: WaiterNode): readonly HolderRecord[] | undefined {
    const waitingHolders = holders.filter(({ id }) => this.waiterByLockId.has(toPublicId(id)))
    const excluding = waitingHolders.find(({ mode }) => mode === 'exclusive' || record.mode === 'exclusive')
    if (excluding !== undefined) return [excluding]
    const used = waitingHolders.reduce((sum, { permits }) => sum + permits, 0)
    return record.limit > 0 && used > 0 && used + record.permits > record.limit ? waitingHolders : undefined
  }

  getNestedWaiter({ id }: HolderRecord): WaiterNode {
    return this.waiterByLockId.get(toPublicId(id)) as WaiterNode
  }
}

/** Searches for a cycle that includes the claim with the store ID `id`, which waits for the lock `name`. */
export async function findDeadlockCycle(
  name: string,
  id: string,
  query: (filter: StoreFilter) => Promise<StoreSnapshot>,
): Promise<DeadlockCycle | undefined> {
  const { held, pending } = await query({ name })
  const record = pending.find((waiter) => waiter.id === id)
  const wait = record && parseNestedWait(record.info)
  if (record === undefined || wait === undefined) return undefined
  const start = { record, wait, holders: held }
  const graph = new WaitForGraph()
  graph.add(start)
  // The claim waits for a lock that its own section holds. A self-deadlock is reported elsewhere.
  if (graph.getBlockers(start) !== undefined) return undefined
  const seen = new Set([id])
  const names = new Set<string>()
  // The loop also visits the nodes that it adds.
  for (const { wait: nodeWait } of graph.nodes) {
    for (const lock of nodeWait.heldLocks) {
      if (names.has(lock.name)) continue
      if (names.add(lock.name).size > MAX_NAMES) return undefined
      const snapshot = await query({ name: lock.name })
      for (const waiter of snapshot.pending) {
        const nestedWait = seen.has(waiter.id) ? undefined : parseNestedWait(waiter.info)
        if (nestedWait !== undefined) graph.add({ record: waiter, wait: nestedWait, holders: snapshot.held })
        seen.add(waiter.id)
      }
    }
  }
  graph.removeUnblocked()
  return graph.nodes.has(start) ? extractCycle(start, graph) : undefined
}

/** Extracts the cycle of `start` from the graph of all deadlocked claims. */
function extractCycle(start: WaiterNode, graph: WaitForGraph): DeadlockCycle {
  const claims = new Set([start])
  const holders = new Set<HolderRecord>()
  // The loop also visits the claims that it adds.
  for (const claim of claims) {
    for (const holder of graph.getBlockers(claim) ?? []) {
      holders.add(holder)
      claims.add(graph.getNestedWaiter(holder))
    }
  }
  const isNewer = ({ record, wait }: WaiterNode): boolean =>
    wait.sinceMs > start.wait.sinceMs || (wait.sinceMs === start.wait.sinceMs && record.id > start.record.id)
  const ids = [...claims].map(({ record }) => record.id).concat([...holders].map(({ id }) => id))
  return { locks: [...holders].map(toHolderInfo), newerWaiters: [...claims].filter(isNewer).length, signature: ids.join() }
}
