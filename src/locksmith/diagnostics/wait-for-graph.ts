/**
 * Finds deadlock cycles in the holders and queues of several locks. An acquire call (claim) that waits inside a locked callback (section)
 * publishes the section's locks, which links those holders to the claim.
 *
 * A holder is stuck if a claim inside its section is. A claim is stuck if stuck holders exclude it, or exclude a claim ahead of it, because
 * no claim overtakes another. The graph first assumes that all nested claims are stuck, and removes the others until nothing changes.
 */

import { type LockInfo, type NestedWait, parseNestedWait, toHolderInfo } from '../../locks/lock-info.js'
import type { HolderRecord, StoreSnapshot, WaiterRecord } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'

export interface DeadlockCycle {
  /** The locks in the cycle, with their holders. Each holder waits for the next lock, and the searching claim's section holds the last. */
  readonly locks: readonly LockInfo[]
  /** How many claims whose rejection would also resolve the deadlock started waiting after the searching claim. */
  readonly newerWaiters: number
  /** Changes whenever the claims or holders in the cycle change, but not when a claim rejoins its queue under another ID. */
  readonly signature: string
}

/** The holders and the queue of one lock, with the parsed info of each waiter. */
export interface LockNode {
  readonly holders: readonly HolderRecord[]
  readonly waiters: readonly Waiter[]
}

interface Waiter {
  readonly record: WaiterRecord
  /** Undefined unless the claim waits inside a section. */
  readonly wait: NestedWait | undefined
}

/** Why a claim cannot be granted. */
interface Obstacle {
  /** The claim that the holders exclude: the stuck claim itself, or one ahead of it. */
  readonly excluded: WaiterRecord
  readonly holders: readonly HolderRecord[]
  /** The holders exhaust a semaphore together. Otherwise each of them excludes the claim. */
  readonly isJoint: boolean
}

interface StuckClaim extends Obstacle {
  readonly record: WaiterRecord
  readonly wait: NestedWait
}

/** An edge of the graph: `claim` waits for `holder`. */
interface Edge {
  readonly claim: StuckClaim
  readonly holder: HolderRecord
}

export function toLockNode({ held, pending }: StoreSnapshot): LockNode {
  return { holders: held, waiters: pending.map((record) => ({ record, wait: parseNestedWait(record.info) })) }
}

export class WaitForGraph {
  private readonly stuckById: ReadonlyMap<string, StuckClaim>
  /** The stuck claims inside each holder's section, by the holder's public ID. */
  private readonly stuckByHolder = new Map<string, StuckClaim[]>()

  constructor(locks: readonly LockNode[]) {
    let candidates: readonly Waiter[] = locks.flatMap(({ waiters }) => waiters)
    let stuck = findStuckClaims(locks, candidates)
    while (stuck.length < candidates.length) {
      candidates = stuck
      stuck = findStuckClaims(locks, candidates)
    }
    this.stuckById = new Map(stuck.map((claim) => [claim.record.id, claim]))
    for (const claim of stuck) {
      for (const { id } of claim.wait.heldLocks) {
        const nestedClaims = this.stuckByHolder.get(id) ?? []
        nestedClaims.push(claim)
        this.stuckByHolder.set(id, nestedClaims)
      }
    }
  }

  /** Returns the shortest cycle through the claim with this store ID. A claim that only waits for a cycle of other claims is in none. */
  findCycle(id: string): DeadlockCycle | undefined {
    const start = this.stuckById.get(id)
    if (start === undefined) return undefined
    const ownHolders = start.holders.filter((holder) => this.getNestedClaims(holder).includes(start))
    // The claim is excluded by its own section. A self-deadlock is reported elsewhere.
    if (findObstacle(start.record, ownHolders) !== undefined) return undefined
    const edges = this.findPathBackTo(start)
    if (edges === undefined) return undefined
    const members = this.getMembers(edges)
    const isNewer = ({ record, wait }: StuckClaim): boolean =>
      wait.sinceMs > start.wait.sinceMs || (wait.sinceMs === start.wait.sinceMs && record.id > id)
    const ids = members.flatMap(({ record, excluded }) => [identifyClaim(record), identifyClaim(excluded)])
    return {
      locks: edges.map(({ holder }) => toHolderInfo(holder)),
      newerWaiters: members.filter(isNewer).length,
      signature: [...ids, ...edges.map(({ holder }) => holder.id)].join(),
    }
  }

  /** A breadth-first search. */
  private findPathBackTo(start: StuckClaim): Edge[] | undefined {
    const reachedBy = new Map<StuckClaim, Edge>()
    const claims = [start]
    // The loop also visits the claims that it adds.
    for (const claim of claims) {
      for (const holder of claim.holders) {
        for (const next of this.getNestedClaims(holder)) {
          if (next === start) return tracePath({ claim, holder }, reachedBy)
          if (reachedBy.has(next)) continue
          reachedBy.set(next, { claim, holder })
          claims.push(next)
        }
      }
    }
    return undefined
  }

  /** Returns the claims in a cycle, and those that keep the other permits of its semaphores in use. One victim among them is enough. */
  private getMembers(edges: readonly Edge[]): StuckClaim[] {
    const inCycle = new Set(edges.map(({ claim }) => claim))
    const members = new Set(inCycle)
    // The loop also visits the claims that it adds.
    for (const claim of members) {
      // Holders that exhaust a semaphore together are all followed. Otherwise one holder is enough to explain why the claim is stuck,
      // and for a claim in the cycle, that holder is already known.
      const missingHolderCount = inCycle.has(claim) ? 0 : 1
      const holders = claim.isJoint ? claim.holders : claim.holders.slice(0, missingHolderCount)
      for (const holder of holders) {
        const nested = this.getNestedClaims(holder)
        if (!nested.some((other) => members.has(other))) members.add(nested[0] as StuckClaim)
      }
    }
    return [...members]
  }

  private getNestedClaims({ id }: HolderRecord): readonly StuckClaim[] {
    return this.stuckByHolder.get(toPublicId(id)) ?? []
  }
}

/** Returns the nested claims that can never be granted if the sections of the `candidates` never end. */
function findStuckClaims(locks: readonly LockNode[], candidates: readonly Waiter[]): StuckClaim[] {
  const stuckIds = new Set(candidates.flatMap(({ wait }) => wait?.heldLocks.map(({ id }) => id) ?? []))
  const stuck: StuckClaim[] = []
  for (const { holders, waiters } of locks) {
    const stuckHolders = holders.filter(({ id }) => stuckIds.has(toPublicId(id)))
    let firstObstacle: Obstacle | undefined
    for (const { record, wait } of waiters) {
      const obstacle = findObstacle(record, stuckHolders) ?? firstObstacle
      firstObstacle ??= obstacle
      if (obstacle !== undefined && wait !== undefined) stuck.push({ ...obstacle, record, wait })
    }
  }
  return stuck
}

/** Returns undefined if the claim can be granted while these holders keep the lock. */
function findObstacle(claim: WaiterRecord, holders: readonly HolderRecord[]): Obstacle | undefined {
  const [first] = holders
  if (first === undefined) return undefined
  if (claim.mode === 'exclusive' || first.mode === 'exclusive') return { excluded: claim, holders, isJoint: false }
  const isExhausted = claim.limit > 0 && holders.reduce((sum, { permits }) => sum + permits, claim.permits) > claim.limit
  return isExhausted ? { excluded: claim, holders, isJoint: true } : undefined
}

/** A nested claim gets another ID if its slot is withdrawn. The start of its wait and its enclosing locks stay the same. */
function identifyClaim({ id, info }: WaiterRecord): string {
  const wait = parseNestedWait(info)
  return wait === undefined ? id : [wait.sinceMs, ...wait.heldLocks.map((held) => held.id)].join(' ')
}

function tracePath(last: Edge, reachedBy: ReadonlyMap<StuckClaim, Edge>): Edge[] {
  const edges: Edge[] = []
  for (let edge: Edge | undefined = last; edge !== undefined; edge = reachedBy.get(edge.claim)) edges.push(edge)
  return edges.reverse()
}
