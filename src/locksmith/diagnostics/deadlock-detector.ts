/**
 * Detects deadlocks and resolves them by rejecting one acquire call (claim). A claim that has waited for a while inside locked callbacks
 * (sections) publishes the locks that they hold, and then searches the wait-for graph for a cycle each time it polls the store.
 */

import type { AcquireCoordinator } from '../../acquire/acquire-coordinator.js'
import type { PendingClaim } from '../../acquire/wait-queue.js'
import { LockDeadlockError } from '../../errors.js'
import { appendNestedWait } from '../../locks/lock-info.js'
import type { StoreFilter, StoreSnapshot } from '../../store/store.js'
import { toPublicId } from '../../util/claim-id.js'
import type { Clock } from '../../util/time/clock.js'
import { wallMs } from '../../util/time/native-timers.js'
import { getEnclosingLocks } from '../section/lock-context.js'
import type { HolderLookup } from './holder-lookup.js'
import { type DeadlockCycle, findDeadlockCycle } from './wait-for-graph.js'

/** Claims queued behind other local claims are checked after this time. */
const QUEUED_CHECK_DELAY_MS = 1_000
/** The maximum number of such claims to check. */
const MAX_QUEUED_CHECKS = 1_000
/** A cycle is read lock by lock, not atomically. One that persists for this long is real, because every claim has polled the store since. */
const CONFIRM_MS = 2_500
/**
 * The newest claim is the victim. It may miss the cycle, because it runs an older version or only waits for claims in the cycle, so each
 * older claim gives up this much later. Claims search about every two seconds, so both finding and confirming may lag by two seconds.
 */
const NEXT_VICTIM_DELAY_MS = 5_000
/** Backdates waiters that have a timeout, so that victim selection (newest first) skips them. */
const BACKDATE_MS = 1e13

interface DetectionState {
  /** When the wait began, as a Unix timestamp in milliseconds. */
  readonly sinceMs: number
  isSearching: boolean
  /** The most recently found cycle, and when it was first seen. */
  cycleSignature: string | undefined
  firstSeenAtMs: number
}

export class DeadlockDetector {
  private readonly states = new WeakMap<PendingClaim, DetectionState>()
  /** For claims with a timeout: the description of the cycle to include in their timeout error. */
  private readonly timeoutReasons = new WeakMap<PendingClaim['claim'], string>()

  constructor(
    private readonly query: (filter: StoreFilter) => Promise<StoreSnapshot>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly getCoordinator: () => Pick<AcquireCoordinator, 'sendRequest' | 'rejectClaim'>,
    private readonly holderLookup: Pick<HolderLookup, 'describeProcess'>,
  ) {}

  onSlowWait(pending: PendingClaim): void {
    this.check(pending)
    const { waiters } = pending.queue ?? {}
    if (waiters === undefined || waiters.first !== pending) return
    let count = 0
    for (const waiter of waiters) {
      if (++count > MAX_QUEUED_CHECKS) return
      if (waiter.slot === undefined && this.clock.now() - waiter.startedAtMs > QUEUED_CHECK_DELAY_MS) this.check(waiter)
    }
  }

  /** Describes the deadlock that a timed-out claim was part of, if any. */
  getTimeoutReason(claim: PendingClaim['claim']): string | undefined {
    return this.timeoutReasons.get(claim)
  }

  private check(pending: PendingClaim): void {
    const heldLocks = getEnclosingLocks(pending.context).map(({ name, id }) => ({ name, id: toPublicId(id) }))
    const { info } = pending.claim
    const state = heldLocks.length === 0 ? undefined : this.getState(pending)
    const nextInfo = state === undefined ? info : appendNestedWait(info, { sinceMs: state.sinceMs, heldLocks })
    if (nextInfo !== pending.currentInfo) {
      pending.currentInfo = nextInfo
      this.getCoordinator().sendRequest(pending)
    } else if (state !== undefined && !state.isSearching) {
      state.isSearching = true
      // If the store does not respond, the next call searches again.
      this.search(pending, state)
        .catch(() => undefined)
        .finally(() => {
          state.isSearching = false
        })
    }
  }

  private getState(pending: PendingClaim): DetectionState {
    let state = this.states.get(pending)
    if (state === undefined) {
      const backdateMs = pending.waitOptions.waitMs < Number.POSITIVE_INFINITY ? BACKDATE_MS : 0
      const sinceMs = Math.round(wallMs() - (this.clock.now() - pending.startedAtMs)) - backdateMs
      state = { sinceMs, isSearching: false, cycleSignature: undefined, firstSeenAtMs: 0 }
      this.states.set(pending, state)
    }
    return state
  }

  private async search(pending: PendingClaim, state: DetectionState): Promise<void> {
    const { claim, slot } = pending
    if (slot === undefined) return
    const startMs = this.clock.now()
    const cycle = await findDeadlockCycle(claim.name, slot.id, this.query)
    if (pending.waitOptions.waitMs < Number.POSITIVE_INFINITY) {
      if (cycle === undefined) this.timeoutReasons.delete(claim)
      else this.timeoutReasons.set(claim, `: ${this.describeCycle(cycle)}`)
    } else if (cycle?.signature !== state.cycleSignature) {
      state.cycleSignature = cycle?.signature
      state.firstSeenAtMs = this.clock.now()
    } else if (cycle !== undefined && startMs - state.firstSeenAtMs >= CONFIRM_MS + NEXT_VICTIM_DELAY_MS * cycle.newerWaiters) {
      this.getCoordinator().rejectClaim(pending, this.createError(claim.name, cycle))
    }
  }

  private createError(name: string, cycle: DeadlockCycle): LockDeadlockError {
    const message = `Failed to acquire lock ${JSON.stringify(name)}: ${this.describeCycle(cycle)}`
    return new LockDeadlockError(message, { key: name, cycle: cycle.locks })
  }

  private describeCycle({ locks }: DeadlockCycle): string {
    const cycle = [...locks, ...locks.slice(0, 1)].map(({ name }) => JSON.stringify(name)).join(' -> ')
    const held = locks.map((holder) => `${JSON.stringify(holder.name)} is held by ${this.holderLookup.describeProcess(holder)}`)
    return `deadlock detected (${cycle}), where ${held.join(' and ')}. Acquire these locks in one call, or always in the same order`
  }
}
