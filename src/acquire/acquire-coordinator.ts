/**
 * Where all claims wait. Each name has a line, and the server is asked for the first claim in it. That claim is woken by a message from the
 * server, or by the claim of this process that held the lock before it (`handOver`). Messages may be lost, so the server is asked again
 * when the holders' leases end, every few seconds, and when a connection returns.
 *
 * Every claim is decided in the end: granted, busy until the end of its wait, failed, or aborted.
 */

import type { SharedGrant } from '../lease/shared-grant.js'
import type { HandoffLimits } from '../options/locksmith.js'
import { type Grant, type LockStore, StoreFailure } from '../store/store.js'
import { addAbortListener, getAbortReason } from '../util/async/abort.js'
import { runInContext } from '../util/async/context.js'
import { ClaimId } from '../util/claim-id.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import { CompactingMap } from '../util/collections/compacting-map.js'
import type { Clock } from '../util/time/clock.js'
import { setImmediate } from '../util/time/native-timers.js'
import * as refusals from './acquire-errors.js'
import { AcquireRequester, type AcquireResult } from './acquire-requester.js'
import { type CacheHit, type Claim, type GrantedClaim, isHandoffCompatible, type WaitOptions } from './claim.js'
import { ClaimCanceller } from './claim-canceller.js'
import { HandoffThrottle } from './handoff-throttle.js'
import { OutageReporter } from './outage-reporter.js'
import type { NotificationSource } from './subscription-gate.js'
import { PendingClaim, QueueSlot, type WaitQueue } from './wait-queue.js'
import { WaitQueueMap } from './wait-queue-map.js'
import { WaitTimeouts } from './wait-timeouts.js'

/** How many ids are remembered for {@link AcquireCoordinator.maybeRevoked}. Each matters only until the store has answered one renewal. */
const MOST_REVOKED = 1_000

export class AcquireCoordinator {
  /** Ids of grants that the store may have revoked (`forceRelease`, `steal`). They are not handed off. */
  private readonly maybeRevoked = new BoundedMap<string, true>(MOST_REVOKED)
  private readonly byId = new CompactingMap<string, QueueSlot>()
  private readonly lines: WaitQueueMap
  private readonly takingBack: ClaimCanceller
  private readonly budget = new HandoffThrottle()
  private readonly outage: OutageReporter
  private readonly asking: AcquireRequester
  private readonly deadlines: WaitTimeouts
  private closed = false
  private count = 0

  constructor(
    private readonly store: LockStore,
    private readonly session: string,
    private readonly clock: Clock,
    private readonly limits: HandoffLimits,
    messages: NotificationSource,
    /** Called from time to time for a claim that has waited for a while. */
    waitsLong: (pending: PendingClaim) => void = () => {},
    /** Adds to a claimant's text how many claims share its seat. */
    withClaims: (info: string, claims: number) => string = (info) => info,
  ) {
    this.takingBack = new ClaimCanceller(store, clock)
    this.lines = new WaitQueueMap(clock, limits.maxCount > 0, (seat) => this.asking.send(seat))
    this.deadlines = new WaitTimeouts(store, clock, (pending, refusal) =>
      this.giveUp(pending, () => (refusal === undefined ? pending.resolve(null) : pending.reject(refusal))),
    )
    this.outage = new OutageReporter(store, clock, () => this.lines.values())
    this.asking = new AcquireRequester(
      store,
      clock,
      (seat, verdict) => this.decide(seat, verdict),
      this.lines,
      this.takingBack,
      this.outage,
      messages,
      waitsLong,
      withClaims,
    )
  }

  /** Waits until a claim is granted. Null: the lock was busy until the end of the wait. */
  acquire(claim: Claim, patience: WaitOptions): Promise<GrantedClaim | CacheHit | null> {
    return new Promise((resolve, reject) => {
      if (this.closed) return reject(refusals.createClosedError(claim.name))
      const { signal, waitMs } = patience
      if (signal?.aborted) return reject(getAbortReason(signal))
      const pending = new PendingClaim(this.nextId(), claim, patience, this.clock, resolve, reject)
      if (signal !== undefined)
        pending.removeAbortListener = addAbortListener(signal, () => this.giveUp(pending, () => pending.reject(getAbortReason(signal))))
      if (waitMs > 0 && waitMs < Number.POSITIVE_INFINITY) this.deadlines.arm(pending, waitMs)
      if (waitMs === 0) return this.seat(pending, false)
      if (!this.store.hasResponded) this.outage.watch()
      const queue = this.lines.add(pending)
      if (queue === undefined) return this.seat(pending, true)
      this.admit(pending, queue)
      if (pending.slot === undefined) pending.reportWaiting()
    })
  }

  /**
   * Called when a holder releases the lock. True: the next claim of this process has it now, under the same tenure. False: it has to go
   * back to the server, because no claim here may have it, or others have waited long enough.
   */
  handOff(name: string, tenure: SharedGrant, nowMs = this.clock.now()): boolean {
    const queue = this.lines.get(name)
    const heir = queue?.waiters.first
    // Give up the kept seat before the release, which would otherwise grant it.
    if (queue?.parkedSlot !== undefined) this.giveFree(queue, queue.parkedSlot)
    if (queue === undefined || heir === undefined || !isHandoffCompatible(tenure.request, heir.claim)) return false
    if (this.maybeRevoked.get(tenure.id)) return false
    const fencingToken = tenure.handOff(nowMs, heir.priority, queue.contendedSinceMs, this.limits, this.store.claimWindowMs)
    if (fencingToken === undefined) return false
    heir.reportWaiting()
    this.settle(heir, () => this.budget.runOrDefer(nowMs, () => heir.grant(tenure, fencingToken, nowMs)))
    if (heir.slot !== undefined) this.vacate(heir.slot, queue, true)
    this.advance(queue)
    return true
  }

  /** Whether no claim waits, and no request is under way. */
  get isIdle(): boolean {
    return this.lines.isEmpty && this.byId.size + this.takingBack.size === 0
  }

  /**
   * The claims that wait behind others of this process, so that the server does not know them: all, or those for one name. In order for
   * each name.
   */
  getLocalOnlyClaims(name?: string): PendingClaim[] {
    const queues = name === undefined ? this.lines.values() : [this.lines.get(name)].filter((queue) => queue !== undefined)
    return queues.flatMap(({ waiters: line }) => [...line].filter(({ slot: seat }) => seat === undefined))
  }

  /** Resolves when the requests that wait for messages were sent: all, or those for one name. Undefined: there are none. */
  whenRequestsSent(name?: string): Promise<unknown> | undefined {
    return this.asking.gate.whenFlushed(name)
  }

  /** The text about the claimant for a waiter that the server knows by this id. Undefined: it is not of this locksmith. */
  getWaiterInfo(id: string): string | undefined {
    return this.byId.get(id)?.pending.currentInfo
  }

  /** Asks the server for a waiting claim, even if other claims of this process are before it. */
  sendRequest(pending: PendingClaim): void {
    if (pending.settled) return
    if (pending.slot === undefined) this.seat(pending, true)
    else this.asking.resend(pending.slot)
  }

  /** Ends the wait of a claim. */
  rejectClaim(pending: PendingClaim, reason: Error): void {
    this.giveUp(pending, () => pending.reject(reason))
  }

  /** The server has sent a grant. */
  onGranted(id: string, grant: Grant): void {
    const seat = this.byId.get(id)
    if (seat !== undefined) this.asking.handleGrant(seat, grant, true)
    else this.takingBack.onGranted(id)
  }

  /** The server has sent word of a change. Asks again if the claim is undecided. False: the message may be about a lock that was just granted. */
  onChanged(id: string): boolean {
    const seat = this.byId.get(id)
    const isNews = seat !== undefined && !seat.isInFlight
    if (!isNews) this.maybeRevoked.set(id, true)
    if (seat !== undefined) this.asking.resend(seat)
    return isNews
  }

  /** The server has sent word that other processes wait for the same name. */
  onContended(id: string): void {
    const seat = this.byId.get(id)
    if (seat === undefined) return
    seat.isContended = true
    this.lines.getForClaim(seat.pending)?.setContended(true)
  }

  /** The connection is back, and messages may have been missed: asks again for all claims. */
  onReconnected(): void {
    for (const seat of this.byId.values()) this.asking.resend(seat)
  }

  onDisconnected(error: Error): void {
    const problem = new StoreFailure('unreachable', error.message, error)
    for (const queue of this.lines.values()) queue.lastError ??= problem
  }

  /** Refuses new claims and rejects those that wait. Resolves when the server has none of them any more. */
  async close(): Promise<void> {
    this.closed = true
    // Claims that were handed a lock get it now, and give it back.
    this.budget.flush()
    for (const queue of this.lines.values()) {
      const { waiters: line, parkedSlot: free } = queue
      if (free !== undefined) this.giveFree(queue, free)
      // Begin with the last, so that no claim takes over a seat.
      for (const pending of [...line].reverse()) this.giveUp(pending, () => pending.reject(refusals.createClosedError(pending.claim.name)))
    }
    for (const { pending } of this.byId.values()) this.giveUp(pending, () => pending.reject(refusals.createClosedError(pending.claim.name)))
    this.outage.close()
    this.lines.close()
    await this.takingBack.drain()
  }

  /** Gives a claim a seat if the server should be asked for it now. */
  private admit(pending: PendingClaim, queue: WaitQueue): void {
    const due = queue.getRequestKind(pending)
    if (due !== undefined) this.seat(pending, due === 'place')
  }

  private admitLater(pending: PendingClaim, queue: WaitQueue): void {
    // In most cases it has taken over the seat of the claim before it.
    if (pending.slot === undefined) runInContext(pending.context, () => this.admit(pending, queue))
  }

  /**
   * Called when a claim has left the line: asks the server for the new first one.
   *
   * @param hasRoom asks for the claims behind it too, because a semaphore or readers may let in more
   * @param heir another claim to ask for, see {@link heirOf}
   */
  private advance(queue: WaitQueue, hasRoom = false, heir?: PendingClaim): void {
    const { first } = queue.waiters
    if (first === undefined) {
      if (queue.slots.size > 0) return
      queue.close()
      return this.lines.remove(queue.name)
    }
    this.admitLater(first, queue)
    if (heir?.settled === false) this.admitLater(heir, queue)
    if (!hasRoom) return
    queue.isFull = false
    for (const pending of queue.waiters) {
      this.admitLater(pending, queue)
      if (pending.slot === undefined) return
    }
  }

  private seat(pending: PendingClaim, place: boolean): void {
    const { queue } = pending
    if (place && queue?.parkedSlot?.isCompatibleWith(pending)) {
      const { parkedSlot: free } = queue
      queue.parkedSlot = undefined
      this.pass(free, pending)
      return pending.reportWaiting()
    }
    // Needed for a single attempt too, which has no queue itself.
    if (pending.claim.strictOrder && !pending.isSoleWaiter) this.lines.get(pending.claim.name)?.retryFailed()
    const seat = new QueueSlot(pending, place, queue?.estimateTicket(pending))
    pending.slot = seat
    this.byId.set(seat.id, seat)
    queue?.addSlot(seat)
    this.asking.send(seat)
  }

  private decide(seat: QueueSlot, verdict: AcquireResult): void {
    const { pending } = seat
    const { queue } = pending
    switch (verdict.kind) {
      case 'granted': {
        const { sharedGrant: tenure, fencingToken, grantedAtMs: atMs, hasCapacity: hasRoom } = verdict
        return this.end(seat, () => pending.grant(tenure, fencingToken, atMs), hasRoom)
      }
      case 'busy':
        return queue === undefined ? this.end(seat, () => pending.resolve(null)) : this.standBack(seat, queue)
      case 'known':
        if (queue !== undefined) this.tellKnown(queue, verdict.cachedResult, pending)
        return this.end(seat, () => pending.resolve({ cachedResult: verdict.cachedResult }))
      case 'refused':
        return this.end(seat, () => pending.reject(verdict.error))
      case 'unclaimed':
        return this.giveFree(queue as WaitQueue, seat)
    }
  }

  /** Gives an outcome to all claims that wait for it. Settles them before their seats go, or the server would be asked for each next one. */
  private tellKnown({ waiters: line }: WaitQueue, outcome: string, except?: PendingClaim): void {
    const known = { cachedResult: outcome }
    const seats: QueueSlot[] = []
    for (const pending of [...line]) {
      if (pending === except || pending.claim.acceptCachedResult !== true) continue
      if (pending.slot !== undefined) seats.push(pending.slot)
      this.settle(pending, () => pending.resolve(known))
    }
    for (const seat of seats) this.leave(seat)
  }

  /** The server had no room for a claim beside the first one. So it waits without a seat. */
  private standBack(seat: QueueSlot, queue: WaitQueue): void {
    const { pending } = seat
    this.forget(seat)
    pending.slot = undefined
    // The request may still reach the server, so its id was withdrawn.
    if (seat.inDoubt) pending.replacementId = String(this.nextId())
    queue.isFull = true
    pending.reportWaiting()
    this.admit(pending, queue)
  }

  /** Decides a claim that is given up. The server may have a place in the queue for it, or may grant it at this moment. */
  private giveUp(pending: PendingClaim, decide: () => void): void {
    if (pending.settled) return
    const { slot: seat, queue } = pending
    const heir = heirOf(pending)
    this.settle(pending, decide)
    if (seat !== undefined) this.vacate(seat, queue, false, heir)
    if (queue !== undefined) this.advance(queue, false, heir)
  }

  /**
   * The claim of this seat was decided otherwise. The next claim that wants the same takes the seat over; without one, the seat is given
   * up.
   *
   * @param handedOn the claim was handed the lock. Then the seat is kept for the rest of this turn, because of two claims that take turns
   * the other comes back soon
   */
  private vacate(seat: QueueSlot, queue: WaitQueue | undefined, handedOn = false, next = queue?.waiters.first): void {
    if (seat.request.queue && queue !== undefined) {
      if (next !== undefined && next.slot === undefined && seat.isCompatibleWith(next)) return this.pass(seat, next)
      if (next === undefined && handedOn) {
        queue.parkedSlot = seat
        setImmediate(() => this.giveFree(queue, seat))
        return
      }
    }
    this.leave(seat)
  }

  private pass(seat: QueueSlot, next: PendingClaim): void {
    const { currentInfo: shownInfo, claim } = seat.pending
    seat.transferTo(next)
    // The text that the server has is about the other claim.
    if (shownInfo !== claim.info) this.asking.resend(seat)
  }

  /** Gives up a seat that was kept for the next claim. */
  private giveFree(queue: WaitQueue, seat: QueueSlot): void {
    if (queue.parkedSlot !== seat) return
    queue.parkedSlot = undefined
    this.leave(seat)
    this.advance(queue)
  }

  private leave(seat: QueueSlot): void {
    this.forget(seat)
    this.takingBack.abandon(seat)
  }

  /** The server has decided the claim of this seat. */
  private end(seat: QueueSlot, decide: () => void, hasRoom = false): void {
    const { pending } = seat
    const heir = heirOf(pending)
    this.forget(seat)
    this.settle(pending, decide)
    if (pending.queue !== undefined) this.advance(pending.queue, hasRoom, heir)
  }

  private forget(seat: QueueSlot): void {
    seat.isClosed = true
    this.byId.delete(seat.id)
    seat.pending.queue?.removeSlot(seat)
  }

  private settle(pending: PendingClaim, decide: () => void): void {
    pending.settled = true
    pending.timeoutTimer?.cancel()
    pending.removeAbortListener?.()
    if (pending.isSoleWaiter) this.lines.remove(pending.claim.name)
    pending.isSoleWaiter = false
    pending.queue?.waiters.remove(pending)
    decide()
  }

  private nextId(): ClaimId {
    return new ClaimId(this.session, ++this.count)
  }
}

/** Of claims that wait for the same outcome, one asks for all. Returns the one that asks after this claim has left, or undefined. */
function heirOf({ claim, next: behind }: PendingClaim): PendingClaim | undefined {
  return claim.acceptCachedResult === true && behind?.claim.acceptCachedResult === true ? behind : undefined
}
