/**
 * Mutual exclusion among the nested acquire calls (claims) that share a reentrant lock (see reentrant.ts) and never contact the store.
 * Sibling claims in one locked callback (section) queue here for a nested hold: the right to use the lock. In this file, a *hold* is such
 * a nested hold, and not that of an owner. A claim nested in one of the siblings runs in that sibling's hold.
 */

import type { WaitOptions } from '../../acquire/claim.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { addAbortListener, getAbortReason } from '../../util/async/abort.js'
import { LinkedList, type ListNode } from '../../util/collections/linked-list.js'
import { createKeepAliveToggle } from '../../util/process/keep-alive.js'
import { nextSequenceNumber } from '../../util/sequence.js'
import type { Clock } from '../../util/time/clock.js'

export interface NestedHoldRequest {
  readonly lockMode: LockMode
  /** True if a callback runs under the hold, false for `acquire()`. */
  readonly isSection: boolean
  /** When the claim was made: see {@link nextSequenceNumber}. */
  readonly sequenceNumber: number
}

/** One reentrant hold. It ends after all nested holds have ended. */
export class NestedHold {
  /** The holds of claims nested in this one. */
  readonly children: NestedHoldQueue
  /** The queues in which this hold is active. */
  readonly parentQueues: NestedHoldQueue[] = []
  private hasEnded = false

  constructor(
    readonly request: NestedHoldRequest,
    private readonly grantSequenceNumber: number,
  ) {
    this.children = new NestedHoldQueue(request.lockMode, this)
  }

  /**
   * Whether another claim must wait for this hold. `acquire()` has no callback that would show which claims are nested in it, so every claim
   * made after its grant counts as nested. Such a claim could otherwise wait for itself.
   */
  excludes({ sequenceNumber }: NestedHoldRequest): boolean {
    return this.request.isSection || sequenceNumber < this.grantSequenceNumber
  }

  /** Ends the hold. If nested claims that were not awaited are still running, siblings wait for those too. */
  release(): void {
    this.hasEnded = true
    this.removeIfFinished()
  }

  /** The end of a hold can finish those that enclose it. They may be nested too deeply for a recursion. */
  private removeIfFinished(): void {
    const holds: NestedHold[] = [this]
    for (const hold of holds) {
      if (!hold.hasEnded || !hold.children.isEmpty) continue
      for (const queue of hold.parentQueues.splice(0)) {
        queue.remove(hold)
        if (queue.parent !== undefined) holds.push(queue.parent)
      }
    }
  }
}

interface NestedWaiter extends ListNode<NestedWaiter> {
  readonly request: NestedHoldRequest
  readonly settle: (result: NestedHold | 'ended') => void
}

/** The active holds and waiting claims directly inside one section. There may be thousands, so a claim must not visit all of them. */
export class NestedHoldQueue {
  private readonly active = new Set<NestedHold>()
  /** The active holds that are exclusive. */
  private readonly exclusive = new Set<NestedHold>()
  /** The active holds of `acquire()`. Only these can enclose a claim in this queue: see {@link NestedHold.excludes}. */
  private readonly withoutSection = new Set<NestedHold>()
  private activePermits = 0
  private readonly waiters = new LinkedList<NestedWaiter>()
  /** Whether the section that acquired the lock has finished. */
  isClosed = false

  constructor(
    /** The mode in which the section holds the lock. */
    private readonly lockMode: LockMode,
    readonly parent?: NestedHold,
  ) {}

  /** Whether no nested section is running. */
  get isEmpty(): boolean {
    return this.active.size === this.withoutSection.size
  }

  hasOnly(hold: NestedHold): boolean {
    return this.active.size === 1 && this.active.has(hold)
  }

  /**
   * Waits for a hold. Resolves to `ended` if the lock is released or lost first, and to null on timeout.
   *
   * @param isLockGone needed because `lockSignal` also aborts when the holder is merely asked to stop
   * @throws the abort reason if `signal` aborts first
   */
  acquire(
    request: NestedHoldRequest,
    { waitMs, signal, onWaiting }: WaitOptions,
    clock: Clock,
    lockSignal: AbortSignal,
    isLockGone: () => boolean,
  ): Promise<NestedHold | 'ended' | null> {
    return new Promise((resolve, reject) => {
      if (this.maySkipQueue(request) && this.hasCapacityFor(request)) return resolve(this.grant(request))
      if (isLockGone()) return resolve('ended')
      if (waitMs === 0) return resolve(null)
      if (signal?.aborted) return reject(getAbortReason(signal))

      const keepAlive = createKeepAliveToggle()
      const dequeue = () => {
        // If waiters share a signal, the abort of one can admit another, whose listener still runs.
        if (this.waiters.has(waiter)) this.waiters.remove(waiter)
        timer?.cancel()
        for (const removeListener of listenerRemovers) removeListener()
        keepAlive(false)
      }
      const settle = (result: NestedHold | 'ended' | null) => {
        dequeue()
        resolve(result)
      }
      // A waiter that leaves may have blocked those behind it.
      const giveUp = (result: 'ended' | null) => {
        settle(result)
        this.grantWaiters()
      }

      const waiter: NestedWaiter = { request, settle, prev: undefined, next: undefined }
      const timer = waitMs < Number.POSITIVE_INFINITY ? clock.after(waitMs, () => giveUp(null)) : undefined
      const listenerRemovers = [addAbortListener(lockSignal, () => isLockGone() && giveUp('ended'))]
      if (signal !== undefined) {
        const abort = () => {
          dequeue()
          reject(getAbortReason(signal))
          this.grantWaiters()
        }
        listenerRemovers.push(addAbortListener(signal, abort))
      }

      this.waiters.add(waiter)
      keepAlive(true)
      onWaiting?.()
    })
  }

  add(hold: NestedHold): void {
    const { lockMode, isSection } = hold.request
    this.active.add(hold)
    this.activePermits += lockMode.permits
    if (lockMode.mode === 'exclusive') this.exclusive.add(hold)
    if (!isSection) this.withoutSection.add(hold)
    hold.parentQueues.push(this)
  }

  remove(hold: NestedHold): void {
    this.active.delete(hold)
    this.activePermits -= hold.request.lockMode.permits
    this.exclusive.delete(hold)
    this.withoutSection.delete(hold)
    this.grantWaiters()
  }

  close(): void {
    this.isClosed = true
    for (const { settle } of [...this.waiters]) settle('ended')
  }

  private grantWaiters(): void {
    while (this.waiters.first !== undefined) {
      const { request, settle } = this.waiters.first
      if (this.isClosed || !this.hasCapacityFor(request)) return
      settle(this.grant(request))
    }
  }

  private grant(request: NestedHoldRequest): NestedHold {
    const hold = new NestedHold(request, nextSequenceNumber())
    this.add(hold)
    return hold
  }

  /** A claim that may be nested in a hold must not queue behind claims that wait for that hold to end. */
  private maySkipQueue(request: NestedHoldRequest): boolean {
    return this.waiters.first === undefined || this.getEnclosingHolds(request).length > 0
  }

  private getEnclosingHolds(request: NestedHoldRequest): NestedHold[] {
    return [...this.withoutSection].filter((hold) => !hold.excludes(request))
  }

  private hasCapacityFor(request: NestedHoldRequest): boolean {
    const { lockMode } = request
    if ([...this.exclusive].some((hold) => hold.excludes(request))) return false

    // Inside an exclusive lock, the siblings share the limit that the claim states. Otherwise they share the section's permits.
    const isSectionExclusive = this.lockMode.mode === 'exclusive'
    const limit = isSectionExclusive ? lockMode.limit : this.lockMode.limit
    const isShared = lockMode.mode !== 'exclusive'
    const isReadLock = isShared && limit === 0
    if (isReadLock) return true

    const enclosing = this.getEnclosingHolds(request)
    if (enclosing.length === this.active.size) return true

    const availablePermits = isSectionExclusive ? limit : this.lockMode.permits
    const siblingPermits = enclosing.reduce((sum, hold) => sum - hold.request.lockMode.permits, this.activePermits)
    return isShared && siblingPermits + lockMode.permits <= availablePermits
  }
}
