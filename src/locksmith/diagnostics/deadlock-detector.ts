/**
 * Detects deadlocks and resolves them by rejecting one acquire call (claim). A claim that has waited for a while inside locked callbacks
 * (sections) publishes the locks that they hold, and is then part of a periodic search for cycles, which all such claims share.
 */

import type { AcquireCoordinator } from '../../acquire/acquire-coordinator.js'
import type { PendingClaim } from '../../acquire/wait-queue.js'
import { LockDeadlockError } from '../../errors.js'
import { appendNestedWait } from '../../locks/lock-info.js'
import type { StoreFilter, StoreSnapshot } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'
import type { Clock } from '../../util/time/clock.js'
import { wallMs } from '../../util/time/native-timers.js'
import { GraphReader, SAMPLE_SIZE } from './graph-reader.js'
import type { HolderLookup } from './holder-lookup.js'
import { type DeadlockCycle, type LockNode, WaitForGraph } from './wait-for-graph.js'
import type { SlowWait } from './wait-monitor.js'

/** A cycle is read lock by lock, not atomically. One that persists for this long is real, because every claim has updated its info since. */
const CONFIRM_MS = 2_500
/** A cycle may have any length, so a message names only its first holders. */
const MAX_DESCRIBED_HOLDERS = 10
/**
 * The newest claim is the victim. It may miss the cycle, for example because its event loop is blocked, so each older claim gives up
 * this much later. That exceeds the time by which the searches of two processes can differ in finding and confirming a cycle.
 */
const NEXT_VICTIM_DELAY_MS = 5_000
/** Backdates waiters that have a timeout, so that victim selection (newest first) skips them. */
const BACKDATE_MS = 1e13

interface DetectionState {
  /** When the wait began, as a Unix timestamp in milliseconds. */
  readonly sinceMs: number
  /** The most recently found cycle, and when it was first seen. */
  cycleSignature: string | undefined
  firstSeenAtMs: number
}

export class DeadlockDetector {
  private readonly states = new WeakMap<PendingClaim, DetectionState>()
  /** For claims with a timeout: the description of the cycle to include in their timeout error. */
  private readonly timeoutReasons = new WeakMap<PendingClaim['claim'], string>()
  private readonly reader = new GraphReader((name) => this.queryStoreQueue(name))
  private isSearching = false

  constructor(
    private readonly query: (filter: StoreFilter) => Promise<StoreSnapshot>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly getCoordinator: () => Pick<AcquireCoordinator, 'sendRequest' | 'rejectClaim' | 'getLocalOnlyClaims'>,
    private readonly holderLookup: Pick<HolderLookup, 'describeProcess'>,
  ) {}

  check(waits: readonly SlowWait[]): void {
    for (const wait of waits) {
      const { slot, queue } = wait.pending
      // Publishing takes a queue slot, which is then polled. In a long local queue, the search decides which claims need one.
      const hasFewQueueSlots = queue !== undefined && queue.slots.size < SAMPLE_SIZE
      if (slot !== undefined || hasFewQueueSlots) this.publish(wait)
    }

    const nested = waits.filter(({ enclosing }) => enclosing.length > 0)
    if (nested.length === 0 || this.isSearching) return
    this.isSearching = true
    // If the store does not respond, the next call searches again.
    this.search(nested)
      .catch(() => undefined)
      .finally(() => {
        this.isSearching = false
      })
  }

  /** Describes the deadlock that a timed-out claim was part of, if any. */
  getTimeoutReason(claim: PendingClaim['claim']): string | undefined {
    return this.timeoutReasons.get(claim)
  }

  /** Updates the enclosing locks in the claim's info, if they have changed. */
  private publish({ pending, enclosing }: SlowWait): void {
    const heldLocks = enclosing.map(({ name, id }) => ({ name, id: toPublicId(id) }))
    const { info } = pending.claim
    const nextInfo = heldLocks.length === 0 ? info : appendNestedWait(info, { sinceMs: this.getState(pending).sinceMs, heldLocks })
    if (nextInfo === pending.currentInfo) return
    pending.currentInfo = nextInfo
    if (heldLocks.length === 0) {
      // The enclosing callbacks have ended, so no further search includes this claim.
      pending.blocksOthers = false
      pending.isSlotPinned = false
    }
    this.getCoordinator().sendRequest(pending)
  }

  private getState(pending: PendingClaim): DetectionState {
    let state = this.states.get(pending)
    if (state === undefined) {
      const backdateMs = pending.waitOptions.waitMs < Number.POSITIVE_INFINITY ? BACKDATE_MS : 0
      const sinceMs = Math.round(wallMs() - (this.clock.now() - pending.startedAtMs)) - backdateMs
      state = { sinceMs, cycleSignature: undefined, firstSeenAtMs: 0 }
      this.states.set(pending, state)
    }
    return state
  }

  /** Omits the claims that wait only in this process, because they block no claim in the store's queue. */
  private async queryStoreQueue(name: string): Promise<StoreSnapshot> {
    const { held, pending } = await this.query({ name })
    const localOnly = this.getCoordinator().getLocalOnlyClaims(name)
    const localIds = new Set(localOnly.map(({ id }) => id))
    return { held, pending: pending.filter(({ id }) => !localIds.has(id)) }
  }

  private async search(waits: readonly SlowWait[]): Promise<void> {
    const startMs = this.clock.now()
    const heldNames = waits.flatMap(({ enclosing }) => enclosing.map(({ name }) => name))
    // The graph knows a claim by the ID of its slot, which a withdrawal would change while the locks are being read.
    for (const { pending } of waits) pending.isSlotPinned = pending.blocksOthers !== false
    const locks = await this.reader.read(heldNames, new Set(waits.map(({ pending }) => pending.claim.name)))
    const graph = new WaitForGraph([...locks.values()])
    for (const wait of waits) {
      const { pending, enclosing } = wait
      if (pending.settled) continue

      const cycle = pending.slot === undefined ? undefined : graph.findCycle(pending.slot.id)
      const blocksOthers = hasWaiters(enclosing, locks)
      pending.blocksOthers = blocksOthers ?? pending.blocksOthers
      pending.isSlotPinned = false

      if (pending.slot !== undefined) {
        this.handleResult(pending, cycle, startMs)
      } else if (blocksOthers) {
        // The claim has no queue slot, so the graph lacks it. It can be in a cycle only if others wait for its enclosing locks.
        this.publish(wait)
      }
    }
  }

  /** @param startMs when the search began */
  private handleResult(pending: PendingClaim, cycle: DeadlockCycle | undefined, startMs: number): void {
    const { claim } = pending
    const state = this.getState(pending)

    // A claim with a timeout ends by itself, so it is never the victim. Its timeout error describes the cycle.
    if (pending.waitOptions.waitMs < Number.POSITIVE_INFINITY) {
      if (cycle === undefined) {
        this.timeoutReasons.delete(claim)
      } else {
        this.timeoutReasons.set(claim, `: ${this.describeCycle(cycle)}`)
      }
      return
    }

    // A search can miss a slot that is just rejoining its queue. If the same cycle is found again, its claims have waited all along.
    if (cycle === undefined) return
    if (cycle.signature !== state.cycleSignature) {
      state.cycleSignature = cycle.signature
      state.firstSeenAtMs = this.clock.now()
      return
    }

    const rejectAfterMs = CONFIRM_MS + NEXT_VICTIM_DELAY_MS * cycle.newerWaiters
    if (startMs - state.firstSeenAtMs >= rejectAfterMs) this.getCoordinator().rejectClaim(pending, this.createError(claim.name, cycle))
  }

  private createError(name: string, cycle: DeadlockCycle): LockDeadlockError {
    const message = `Failed to acquire lock ${JSON.stringify(name)}: ${this.describeCycle(cycle)}`
    return new LockDeadlockError(message, { key: name, cycle: cycle.locks })
  }

  private describeCycle({ locks }: DeadlockCycle): string {
    const cycle = [...locks, ...locks.slice(0, 1)].map(({ name }) => JSON.stringify(name)).join(' -> ')
    const held = locks
      .slice(0, MAX_DESCRIBED_HOLDERS)
      .map((holder) => `${JSON.stringify(holder.name)} is held by ${this.holderLookup.describeProcess(holder)}`)
    return `deadlock detected (${cycle}), where ${held.join(' and ')}. Acquire these locks in one call, or always in the same order`
  }
}

/** Whether any of these locks has a waiter. Undefined if that depends on one that the search has not read. */
function hasWaiters(held: SlowWait['enclosing'], locks: ReadonlyMap<string, LockNode>): boolean | undefined {
  const waiterCounts = held.map(({ name }) => locks.get(name)?.waiters.length)
  if (waiterCounts.some((count) => count !== undefined && count > 0)) return true
  return waiterCounts.includes(undefined) ? undefined : false
}
