/**
 * Mutual exclusion among the nested acquire calls (claims) that share a reentrant lock (see reentrant.ts) and never contact the store.
 * Sibling claims in one locked callback (section) queue here for a nested hold: the right to use the lock. In this file, a *hold* is such
 * a nested hold, and not that of an owner. A claim nested in one of the siblings runs in that sibling's hold.
 */

import type { WaitOptions } from '../../acquire/claim.js'
import type { LockMode } from '../../locks/lock-definition.js'
import { addAbortListener, getAbortReason } from '../../util/async/abort.js'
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

  removeIfFinished(): void {
    if (!this.hasEnded || !this.children.isEmpty) return
    for (const queue of this.parentQueues.splice(0)) queue.remove(this)
  }
}

interface NestedWaiter {
  readonly request: NestedHoldRequest
  readonly settle: (result: NestedHold | 'ended') => void
}

/** The active holds and waiting claims directly inside one section. */
export class NestedHoldQueue {
  private readonly active = new Set<NestedHold>()
  private readonly waiters = new Set<NestedWaiter>()
  /** Whether the section that acquired the lock has finished. */
  isClosed = false

  constructor(
    /** The mode in which the section holds the lock. */
    private readonly lockMode: LockMode,
    private readonly parent?: NestedHold,
  ) {}

  /** Whether no nested section is running. */
  get isEmpty(): boolean {
    return ![...this.active].some(({ request }) => request.isSection)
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
        this.waiters.delete(waiter)
        timer?.cancel()
        for (const removeListener of listenerRemovers) removeListener()
        keepAlive(false)
        this.grantWaiters()
      }
      const settle = (result: NestedHold | 'ended' | null) => {
        dequeue()
        resolve(result)
      }

      const waiter = { request, settle }
      const timer = waitMs < Number.POSITIVE_INFINITY ? clock.after(waitMs, () => settle(null)) : undefined
      const listenerRemovers = [addAbortListener(lockSignal, () => isLockGone() && settle('ended'))]
      if (signal !== undefined) {
        const abort = () => {
          dequeue()
          reject(getAbortReason(signal))
        }
        listenerRemovers.push(addAbortListener(signal, abort))
      }

      this.waiters.add(waiter)
      keepAlive(true)
      onWaiting?.()
    })
  }

  add(hold: NestedHold): void {
    this.active.add(hold)
    hold.parentQueues.push(this)
  }

  remove(hold: NestedHold): void {
    this.active.delete(hold)
    this.grantWaiters()
    this.parent?.removeIfFinished()
  }

  close(): void {
    this.isClosed = true
    for (const { settle } of [...this.waiters]) settle('ended')
  }

  private grantWaiters(): void {
    for (const { request, settle } of this.waiters) {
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
    return this.waiters.size === 0 || [...this.active].some((hold) => !hold.excludes(request))
  }

  private hasCapacityFor(request: NestedHoldRequest): boolean {
    const others = [...this.active].filter((hold) => hold.excludes(request)).map((hold) => hold.request.lockMode)
    if (others.length === 0) return true
    const { lockMode } = request
    const modes = [lockMode, ...others]
    if (modes.some(({ mode }) => mode === 'exclusive')) return false

    // Inside an exclusive lock, the siblings share the limit that the claim states. Otherwise they share the section's permits.
    const isSectionExclusive = this.lockMode.mode === 'exclusive'
    const limit = isSectionExclusive ? lockMode.limit : this.lockMode.limit
    const isReadLock = limit === 0
    if (isReadLock) return true

    const availablePermits = isSectionExclusive ? limit : this.lockMode.permits
    const neededPermits = modes.reduce((sum, claimed) => sum + claimed.permits, 0)
    return neededPermits <= availablePermits
  }
}
