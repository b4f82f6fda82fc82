/**
 * Owns the pending claims (acquire calls) of a locksmith. Each lock name has a local wait queue, and a request is sent to the store for the
 * first claim in it. That claim is woken by a store notification, or by a handoff from the previous local holder. Notifications can be
 * lost, so the store is also polled when a holder's lease expires, every few seconds, and after a reconnect.
 *
 * Every claim eventually settles: it is granted, times out, fails, or is aborted.
 *
 * The store sees only the claims that have a slot (`QueueSlot`). A claim gets one in these ways:
 *
 * - `tryAcquire`: it is a single attempt, which waits in no queue.
 * - `admit`: it is first in the local queue, can be granted together with the first, or cannot share a slot.
 * - `transferSlot`: it takes over the slot of a compatible claim that has left, with that slot's place in the store's queue.
 * - `sendRequest`: deadlock detection must show it to other processes before its turn. Such a slot is *early*.
 *
 * It loses its slot in these ways:
 *
 * - `complete`: the store has decided, with a grant, a cached result or an error.
 * - `vacate`: the claim was settled locally, by a handoff, a timeout or an abort. The slot is transferred, parked or canceled.
 * - `shareCachedResult`: another claim has received the result that it waits for.
 * - `requeueLocally`: it tried to join the first claim, but no permit was free. It keeps waiting.
 * - `withdraw`: its slot could be granted before an earlier local claim, or has been. It keeps waiting.
 */

import type { SessionContext } from '../lease/session-context.js'
import type { SharedGrant } from '../lease/shared-grant.js'
import type { HandoffLimits } from '../options/locksmith.js'
import { type Grant, StoreFailure } from '../store/store.js'
import { addAbortListener, getAbortReason } from '../util/async/abort.js'
import { runInContext } from '../util/async/context.js'
import { ClaimId } from '../util/claim-id.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import { CompactingMap } from '../util/collections/compacting-map.js'
import { setImmediate } from '../util/time/native-timers.js'
import * as errors from './acquire-errors.js'
import { AcquireRequester, type AcquireResult, type RequesterOptions, type WaitObserver } from './acquire-requester.js'
import { type CacheHit, type Claim, type GrantedClaim, isHandoffCompatible, type WaitOptions } from './claim.js'
import { ClaimCanceller } from './claim-canceller.js'
import { HandoffThrottle } from './handoff-throttle.js'
import { OutageReporter } from './outage-reporter.js'
import { PendingClaim, QueueSlot, type WaitQueue } from './wait-queue.js'
import { WaitQueueMap } from './wait-queue-map.js'
import { WaitTimeouts } from './wait-timeouts.js'

const MAX_REVOKED_IDS = 1_000
/** Each slot that rejoins the store's queue costs two requests, and every release may have to repeat them. */
const MAX_REJOINING_SLOTS = 32

interface CoordinatorOptions extends RequesterOptions {
  readonly handoffLimits: HandoffLimits
}

export class AcquireCoordinator {
  /** Ids of grants that the store may have revoked (`forceRelease`, `steal`). They are not handed off. */
  private readonly maybeRevoked = new BoundedMap<string, true>(MAX_REVOKED_IDS)
  private readonly slotsById = new CompactingMap<string, QueueSlot>()
  /** The slots whose outstanding request may have a reply that is older than a notification of a lease end. */
  private readonly overtakenSlots = new WeakSet<QueueSlot>()
  private readonly queues: WaitQueueMap
  private readonly canceller: ClaimCanceller
  private readonly throttle: HandoffThrottle
  private readonly outageReporter: OutageReporter
  private readonly requester: AcquireRequester
  private readonly timeouts: WaitTimeouts
  private closed = false
  private lastClaimNumber = 0

  constructor(
    private readonly context: SessionContext,
    private readonly options: CoordinatorOptions,
  ) {
    const { store, clock } = context
    this.throttle = new HandoffThrottle(clock)
    this.canceller = new ClaimCanceller(context)
    this.queues = new WaitQueueMap(clock, options.handoffLimits.maxCount > 0, (slot) => this.poll(slot))
    this.timeouts = new WaitTimeouts(store, clock, context.graceGate, (pending, error) =>
      this.abort(pending, () => (error === undefined ? pending.resolve(null) : pending.reject(error))),
    )
    this.outageReporter = new OutageReporter(store, clock, context.warnings, () => this.queues.values())
    const { queues, canceller, outageReporter } = this
    const parts = { queues, canceller, outageReporter, onResult: this.onResult.bind(this) }
    const waitObserver: WaitObserver = { watch: (queue) => this.onWaiting(queue), unwatch: (queue) => options.waitObserver?.unwatch(queue) }
    this.requester = new AcquireRequester(context, parts, { ...options, waitObserver })
  }

  /** Waits until a claim is granted. Resolves to null if the lock was busy for the whole wait. */
  acquire(claim: Claim, waitOptions: WaitOptions): Promise<GrantedClaim | CacheHit | null> {
    return new Promise((resolve, reject) => {
      if (this.closed) return reject(errors.createClosedError(claim.name))
      const { signal, waitMs } = waitOptions
      if (signal?.aborted) return reject(getAbortReason(signal))

      const pending = new PendingClaim(this.nextId(), claim, waitOptions, this.context.clock, resolve, reject)
      if (signal !== undefined) {
        pending.removeAbortListener = addAbortListener(signal, () => this.abort(pending, () => pending.abort(getAbortReason(signal))))
      }
      if (waitMs > 0 && waitMs < Number.POSITIVE_INFINITY) this.timeouts.arm(pending, waitMs)
      if (waitMs === 0) return this.tryAcquire(pending)

      // A store that has never replied may have a wrong address. The reporter warns if it stays silent.
      if (!this.context.store.hasAnswered) this.outageReporter.watch()
      const queue = this.queues.add(pending)
      // The only local claim on a name needs no queue object until a second one arrives, and sends its request at once.
      if (queue === undefined) return this.assignSlot(pending, true)
      this.admit(pending, queue)
      // A claim with a queue slot learns from the store's reply whether it has to wait. One without is already behind a local claim.
      if (pending.slot === undefined) pending.reportWaiting()
    })
  }

  /** On release: passes the lock to the next local waiter. Returns false if none is eligible or other processes have waited long enough. */
  handOff(name: string, sharedGrant: SharedGrant, nowMs = this.context.clock.now()): boolean {
    const queue = this.queues.get(name)
    const nextWaiter = queue?.waiters.first
    // Cancel the parked slot before the release, which would otherwise grant the lock to that slot.
    if (queue?.parkedSlot !== undefined) this.abandonParkedSlot(queue, queue.parkedSlot)

    if (queue === undefined || nextWaiter === undefined) return false
    if (!isHandoffCompatible(sharedGrant.request, nextWaiter.claim)) return false
    if (this.maybeRevoked.get(sharedGrant.id) || !this.context.graceGate.allowsHandoff(name)) return false
    const fencingToken = sharedGrant.handOff(nowMs, nextWaiter.priority, queue.contention, this.options.handoffLimits)
    if (fencingToken === undefined) {
      if (sharedGrant.isTooOldForHandoff(nowMs)) this.pollAfterRelease(queue)
      this.requeueResultWaiters(queue, sharedGrant.isTooOldForHandoff(nowMs))
      return false
    }

    nextWaiter.reportWaiting()
    // A listener of that report may have aborted the claim.
    if (nextWaiter.settled) return false

    this.settle(nextWaiter, () => this.throttle.runOrDefer(nowMs, () => nextWaiter.grant(sharedGrant, fencingToken, nowMs)))
    if (nextWaiter.slot !== undefined) this.vacate(nextWaiter.slot, queue, true)
    this.advance(queue)
    return true
  }

  /** Called in the same tick as a release in the store, and before it. The store's queue then selects the next holder. */
  prepareRelease(name: string): void {
    const queue = this.queues.get(name)
    if (queue !== undefined) this.withdrawMisplacedSlots(queue)
  }

  /** Whether no claim is pending and no request is in flight. */
  get isIdle(): boolean {
    return this.queues.isEmpty && this.slotsById.size + this.canceller.size === 0
  }

  /** Returns the claims that wait behind other local claims and are unknown to the store, for one name or all, in queue order. */
  getLocalOnlyClaims(name?: string): PendingClaim[] {
    const selected = name === undefined ? this.queues.values() : [this.queues.get(name)].filter((queue) => queue !== undefined)
    return selected.flatMap(({ waiters }) => [...waiters].filter(({ slot }) => slot === undefined))
  }

  /** Resolves when the requests that await the subscription have been sent, for one name or all. Undefined if there are none. */
  whenRequestsSent(name?: string): Promise<unknown> | undefined {
    return this.requester.gate.whenFlushed(name)
  }

  /** Returns the claim that a request id stands for, or undefined if the id is not one of this locksmith's waiters. */
  getWaiter(id: string): PendingClaim | undefined {
    return this.slotsById.get(id)?.pending
  }

  /** Sends a request for a pending claim, even if other local claims are ahead of it. */
  sendRequest(pending: PendingClaim): void {
    if (pending.settled) return
    if (pending.slot !== undefined) return this.requester.resend(pending.slot)

    // A claim without a slot is behind another one, so it has a queue.
    const queue = pending.queue as WaitQueue
    const slot = new QueueSlot(pending, true, queue.estimateEarlyTicket(pending))
    queue.earlySlots.add(slot)
    this.openSlot(slot)
  }

  rejectClaim(pending: PendingClaim, reason: Error): void {
    this.abort(pending, () => pending.reject(reason))
  }

  onGranted(id: string, grant: Grant): void {
    const slot = this.slotsById.get(id)
    if (slot !== undefined) this.requester.handleGrant(slot, grant, true)
    else this.canceller.onGranted(id)
  }

  /** Handles a change notification by resending the pending request. Returns false if it may concern a lock that was just granted. */
  onChanged(id: string): boolean {
    const slot = this.slotsById.get(id)
    const isHandled = slot?.isIdle === true
    if (!isHandled) this.maybeRevoked.set(id, true)
    if (slot !== undefined) this.requester.resend(slot)
    return isHandled
  }

  /** Handles a notification that other processes wait for the same name. */
  onContended(id: string): void {
    const slot = this.slotsById.get(id)
    if (slot === undefined) return
    slot.isContended = true
    // If a request is outstanding, the other processes may have been waiting ever since it was sent. Otherwise count from now.
    const sinceMs = slot.isIdle ? undefined : slot.sentAtMs
    this.queues.getForClaim(slot.pending)?.setContended(true, sinceMs)
  }

  onLeaseEnd(id: string, atMs: number): void {
    const slot = this.slotsById.get(id)
    if (slot === undefined) return
    if (!slot.isIdle) this.overtakenSlots.add(slot)
    this.queues.getForClaim(slot.pending)?.pollTimer.pollAtNotifiedExpiry(atMs)
  }

  /** Resends all requests, because notifications may have been missed while the connection was down. */
  onReconnected(): void {
    for (const slot of this.slotsById.values()) this.requester.resend(slot)
  }

  onDisconnected(error: Error): void {
    const failure = new StoreFailure('unreachable', error.message, error)
    for (const queue of this.queues.values()) queue.lastError ??= failure
    if (!this.queues.isEmpty) this.outageReporter.watch()
  }

  /** Rejects pending and future claims. Resolves when their requests have been canceled in the store. */
  async close(): Promise<void> {
    this.closed = true
    // Complete deferred handoffs now, so that those claims can release the lock.
    this.throttle.flush()
    for (const queue of this.queues.values()) {
      const { waiters, parkedSlot } = queue
      if (parkedSlot !== undefined) this.abandonParkedSlot(queue, parkedSlot)
      // Start with the last claim, so that none takes over a slot.
      for (const pending of [...waiters].reverse()) this.abort(pending, () => pending.reject(errors.createClosedError(pending.claim.name)))
    }
    // The remaining slots belong to try-acquires, which are in no queue.
    for (const { pending } of this.slotsById.values()) {
      this.abort(pending, () => pending.reject(errors.createClosedError(pending.claim.name)))
    }

    this.outageReporter.close()
    this.queues.close()
    await this.canceller.drain()
  }

  /** An outstanding request serves as the poll, unless its reply may be outdated. */
  private poll(slot: QueueSlot): void {
    if (this.overtakenSlots.delete(slot)) this.requester.resend(slot)
    else this.requester.send(slot)
  }

  /** Called for each `waiting` reply. Runs the first claim's `waitCheck`, and rejects every claim whose own check fails on those holders. */
  private onWaiting(queue: WaitQueue): void {
    this.options.waitObserver?.watch(queue)

    const first = queue.waiters.first?.claim
    const rejectFailed = (holders: unknown) => {
      // Start with the last claim, so that none takes over a slot.
      for (const pending of [...queue.waiters].reverse()) {
        const error = pending.claim.role?.waitCheck?.getError(holders, pending.claim.permits)
        if (error !== undefined) this.rejectClaim(pending, error)
      }
    }
    // If the read fails, the claims keep waiting, and a later reply repeats it.
    first?.role?.waitCheck?.read(queue.pollTimer.nextEndMs, first.permits)?.then(rejectFailed, () => undefined)
  }

  private tryAcquire(pending: PendingClaim): void {
    const { silenceMonitor } = this.context
    pending.timeoutTimer = silenceMonitor.watchAttempt((cause) =>
      this.rejectClaim(pending, errors.createStoreError(pending.claim.name, cause)),
    )
    this.assignSlot(pending, false)
  }

  /** Assigns a slot to a claim if its request should be sent now. */
  private admit(pending: PendingClaim, queue: WaitQueue): void {
    const requestKind = queue.getRequestKind(pending)
    if (requestKind !== undefined) this.assignSlot(pending, requestKind === 'enqueue')
  }

  private admitInContext(pending: PendingClaim, queue: WaitQueue): void {
    // Usually the claim has already taken over its predecessor's slot.
    if (pending.slot === undefined) runInContext(pending.context, () => this.admit(pending, queue))
  }

  /**
   * Called after a claim has left the queue: sends a request for the new first waiter.
   *
   * @param hasCapacity also send requests for the claims behind it, because a semaphore or read lock may admit more holders
   * @param nextWaiter another claim that needs a request, see {@link getNextResultWaiter}
   */
  private advance(queue: WaitQueue, hasCapacity = false, nextWaiter?: PendingClaim): void {
    const { first } = queue.waiters
    if (first === undefined) {
      if (queue.slots.size > 0) return
      queue.close()
      this.options.waitObserver?.unwatch(queue)
      return this.queues.remove(queue.name)
    }

    this.admitInContext(first, queue)
    if (nextWaiter?.settled === false) this.admitInContext(nextWaiter, queue)
    if (!hasCapacity) return

    queue.isFull = false
    for (const pending of queue.waiters) {
      this.admitInContext(pending, queue)
      if (pending.slot === undefined) return
    }
  }

  private assignSlot(pending: PendingClaim, shouldEnqueue: boolean): void {
    const { queue } = pending
    if (shouldEnqueue && queue?.parkedSlot?.isCompatibleWith(pending)) {
      const { parkedSlot } = queue
      queue.parkedSlot = undefined
      this.transferSlot(parkedSlot, pending)
      return pending.reportWaiting()
    }

    // A claim with strict order must not overtake requests that await their retry. The queue is looked up by name, because a try-acquire
    // has none of its own.
    if (pending.claim.strictOrder && !pending.isSoleWaiter) this.queues.get(pending.claim.name)?.retryFailed()

    this.openSlot(new QueueSlot(pending, shouldEnqueue, queue?.estimateTicket(pending)))
  }

  private openSlot(slot: QueueSlot): void {
    const { pending } = slot
    pending.slot = slot
    this.slotsById.set(slot.id, slot)
    pending.queue?.addSlot(slot)
    this.requester.send(slot)
  }

  private onResult(slot: QueueSlot, result: AcquireResult): void {
    const { pending } = slot
    const { queue } = pending
    switch (result.kind) {
      case 'granted': {
        const { sharedGrant, fencingToken, grantedAtMs, hasCapacity } = result
        // Earlier claims on a semaphore may have their permits by deferred handoffs. They start first.
        if (queue !== undefined && slot.request.mode === 'counted') this.throttle.flush()
        this.complete(slot, () => pending.grant(sharedGrant, fencingToken, grantedAtMs), hasCapacity)
        if (queue !== undefined) this.recountWaiters(queue)
        return
      }
      case 'busy':
        return queue === undefined ? this.complete(slot, () => pending.resolve(null)) : this.requeueLocally(slot, queue)
      case 'cached':
        if (queue !== undefined) this.shareCachedResult(queue, result.cachedResult, pending)
        return this.complete(slot, () => pending.resolve({ cachedResult: result.cachedResult }))
      case 'rejected':
        return this.complete(slot, () => pending.reject(result.error))
      case 'premature':
        return this.returnPrematureGrant(slot, queue as WaitQueue)
      case 'unclaimed':
        return this.abandonParkedSlot(queue as WaitQueue, slot)
    }
  }

  /** Takes the early slots out of the store's queue that could be granted before an earlier local claim. */
  private withdrawMisplacedSlots(queue: WaitQueue): void {
    const rejoining: PendingClaim[] = []
    for (const slot of queue.getMisplacedSlots()) {
      const { pending } = slot
      if (pending.isSlotPinned) continue

      if (!pending.blocksOthers) {
        this.withdraw(slot)
        // The next check for deadlocks finds that the enclosing locks are missing, and sends the request again.
        pending.currentInfo = pending.claim.info
      } else if (rejoining.length < MAX_REJOINING_SLOTS) {
        this.withdraw(slot)
        rejoining.push(pending)
      } else {
        // Finding a deadlock matters more than the order, so this slot keeps its place and may use it.
        queue.earlySlots.delete(slot)
      }
    }
    if (rejoining.length === 0) return

    // These claims may be in a deadlock, for which another process can search at any moment.
    afterRelease(() => {
      for (const pending of rejoining) runInContext(pending.context, () => this.sendRequest(pending))
    })
  }

  /**
   * A `once` claim has a slot before its turn, which a handoff would ignore. When the age of a grant has prevented one, that slot must not
   * overtake the first claim either. This also applies to the following grants, whose claims have joined the store's queue at its end.
   */
  private requeueResultWaiters(queue: WaitQueue, isGrantOld: boolean): void {
    // The slots would lose their places to the waiters of other processes.
    if (queue.contention !== 'none') return
    queue.hasReturnedOldGrant ||= isGrantOld
    const shouldRequeue = isGrantOld || (queue.hasReturnedOldGrant && queue.queuedSlotCount <= MAX_REJOINING_SLOTS)
    if (!shouldRequeue) return

    for (const slot of queue.getResultSlotsToRequeue()) {
      this.withdraw(slot)
      this.admitInContext(slot.pending, queue)
    }
  }

  /** An early slot was granted out of turn, for example after a release by another process. Canceling the slot releases that grant. */
  private returnPrematureGrant(slot: QueueSlot, queue: WaitQueue): void {
    const { pending } = slot
    // The slot does not rejoin before the next check for deadlocks, because it could be granted again at once.
    queue.earlySlots.delete(slot)
    this.withdrawMisplacedSlots(queue)
    this.withdraw(slot)
    pending.currentInfo = pending.claim.info
    // The next grant admits this claim again, if the lock has room for it.
    queue.isFull = true
    this.pollAfterRelease(queue)
  }

  private withdraw(slot: QueueSlot): void {
    this.abandonSlot(slot)
    this.detachSlot(slot.pending)
  }

  /** Without notifications, the first claim would learn only at its next regular poll that this process has released the lock. */
  private pollAfterRelease(queue: WaitQueue): void {
    // In a store without a queue, the first request gets the lock, so this one would overtake the other processes.
    const hasRemoteWaiters = typeof queue.contention === 'number'
    if (hasRemoteWaiters) return

    const slot = queue.waiters.first?.slot
    if (slot === undefined) return

    const poll = () => this.requester.resend(slot)
    // A synchronous store notifies in a microtask. A poll before that would delay the grant, and change the order of a test's callbacks.
    afterRelease(this.context.store.isSynchronous === true ? () => afterRelease(poll) : poll)
  }

  /**
   * A grant only says whether the store has more waiters, which may be our own early slots. Taking them for other processes would end the
   * handoffs. The first claim's next reply has their number, but if its slot is early, no request is due.
   */
  private recountWaiters({ earlySlots, waiters }: WaitQueue): void {
    const slot = waiters.first?.slot
    if (slot === undefined || !earlySlots.has(slot)) return
    // The notification of its own grant may be next, which a request in flight would make unusable.
    setImmediate(() => this.requester.send(slot))
  }

  /** Resolves all claims that accept a cached result. Settles them before closing their slots, or each in turn would send a request. */
  private shareCachedResult({ waiters }: WaitQueue, cachedResult: string, except?: PendingClaim): void {
    const cacheHit = { cachedResult }
    const slots: QueueSlot[] = []
    for (const pending of [...waiters]) {
      if (pending === except || pending.claim.acceptCachedResult !== true) continue
      if (pending.slot !== undefined) slots.push(pending.slot)
      this.settle(pending, () => pending.resolve(cacheHit))
    }
    for (const slot of slots) this.abandonSlot(slot)
  }

  /** No permit was free for this additional waiter. Drops its request and keeps it queued locally. */
  private requeueLocally(slot: QueueSlot, queue: WaitQueue): void {
    const { pending } = slot
    this.closeSlot(slot)
    this.detachSlot(pending)
    // Deadlock detection may have added to the info in the meantime, and must publish it again.
    pending.currentInfo = pending.claim.info
    queue.isFull = true
    pending.reportWaiting()
    this.admit(pending, queue)
  }

  /** Lets a claim whose slot was closed wait without one. */
  private detachSlot(pending: PendingClaim): void {
    pending.slot = undefined
    // The slot's id may have been canceled, and the store then rejects it. The next slot needs another one.
    pending.replacementId = String(this.nextId())
  }

  /** Settles a claim that stops waiting. The store may have a queue entry for it, or may be granting it right now. */
  private abort(pending: PendingClaim, settlePromise: () => void): void {
    if (pending.settled) return
    const { slot, queue } = pending
    const nextWaiter = getNextResultWaiter(pending)
    this.settle(pending, settlePromise)
    if (slot !== undefined) this.vacate(slot, queue, false, nextWaiter)
    if (queue !== undefined) this.advance(queue, false, nextWaiter)
  }

  /**
   * The slot's claim was settled locally. The next compatible claim takes over the slot; if there is none, the slot is abandoned.
   *
   * @param wasHandoff the claim got the lock by handoff. The slot is then parked for the rest of this tick, because when two callers
   * alternate, the previous holder is about to acquire again
   */
  private vacate(slot: QueueSlot, queue: WaitQueue | undefined, wasHandoff = false, next = queue?.waiters.first): void {
    const hasQueuePosition = slot.request.queue && queue !== undefined
    if (!hasQueuePosition) return this.abandonSlot(slot)

    const canTakeOver = next !== undefined && next.slot === undefined && slot.isCompatibleWith(next)
    if (canTakeOver) {
      this.transferSlot(slot, next)
    } else if (next === undefined && wasHandoff) {
      queue.parkedSlot = slot
      setImmediate(() => this.abandonParkedSlot(queue, slot))
    } else {
      this.abandonSlot(slot)
    }
  }

  private transferSlot(slot: QueueSlot, next: PendingClaim): void {
    const { currentInfo, claim } = slot.pending
    slot.transferTo(next)
    next.queue?.earlySlots.delete(slot)
    // The store still has the info of the previous claim. If that of the next one differs, a request replaces it.
    if (currentInfo !== claim.info) this.requester.resend(slot)
  }

  private abandonParkedSlot(queue: WaitQueue, slot: QueueSlot): void {
    if (queue.parkedSlot !== slot) return
    queue.parkedSlot = undefined
    this.abandonSlot(slot)
    this.advance(queue)
  }

  private abandonSlot(slot: QueueSlot): void {
    this.closeSlot(slot)
    this.canceller.abandon(slot)
  }

  /** Closes a slot and settles its claim with the store's decision. */
  private complete(slot: QueueSlot, settlePromise: () => void, hasCapacity = false): void {
    const { pending } = slot
    const nextWaiter = getNextResultWaiter(pending)
    this.closeSlot(slot)
    this.settle(pending, settlePromise)
    if (pending.queue !== undefined) this.advance(pending.queue, hasCapacity, nextWaiter)
  }

  private closeSlot(slot: QueueSlot): void {
    slot.close()
    this.slotsById.delete(slot.id)
    slot.pending.queue?.removeSlot(slot)
  }

  private settle(pending: PendingClaim, settlePromise: () => void): void {
    pending.settled = true
    pending.timeoutTimer?.cancel()
    pending.removeAbortListener?.()
    if (pending.isSoleWaiter) this.queues.remove(pending.claim.name)
    pending.isSoleWaiter = false
    pending.queue?.waiters.remove(pending)
    settlePromise()
  }

  nextId(): ClaimId {
    return new ClaimId(this.context.session, ++this.lastClaimNumber)
  }
}

/** Runs a step as soon as the caller has sent its release, which it does before it returns. */
function afterRelease(step: () => void): void {
  void Promise.resolve().then(step)
}

/** Consecutive `once` claims share one request. Returns the claim that must send it after this one has left, if any. */
function getNextResultWaiter({ claim, next }: PendingClaim): PendingClaim | undefined {
  return claim.acceptCachedResult === true && next?.claim.acceptCachedResult === true ? next : undefined
}
