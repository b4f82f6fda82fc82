/** Asks the server for a seat, and says what its answers mean for the claim. */

import { SharedGrant } from '../lease/shared-grant.js'
import { TokenRanges } from '../lease/token-ranges.js'
import { type ClaimReply, type Grant, type LockStore, StoreFailure } from '../store/store.js'
import { type Clock, missedMs } from '../util/time/clock.js'
import { deadlineMs } from '../util/time/lease-timing.js'
import * as refusals from './acquire-errors.js'
import type { ClaimCanceller } from './claim-canceller.js'
import type { OutageReporter } from './outage-reporter.js'
import { type NotificationSource, SubscriptionGate } from './subscription-gate.js'
import type { PendingClaim, QueueSlot, WaitQueue } from './wait-queue.js'
import type { WaitQueueMap } from './wait-queue-map.js'

/** Claims that have waited for longer than this are reported as long waits, at each answer. */
const LONG_MS = 1_000

/** What an answer of the server means for a claim. There is none while the claim waits. */
export type AcquireResult =
  | {
      readonly kind: 'granted'
      readonly sharedGrant: SharedGrant
      readonly fencingToken: number
      readonly grantedAtMs: number
      /** Other claims that want the same may be let in as well. */
      readonly hasCapacity: boolean
    }
  /** The lock was busy, and the claim has no place in the queue. */
  | { readonly kind: 'busy' }
  /** The claim gets the outcome of somebody else's section instead of the lock. */
  | { readonly kind: 'known'; readonly cachedResult: string }
  | { readonly kind: 'refused'; readonly error: Error }
  /** The seat was kept for the next claim, which did not come. */
  | { readonly kind: 'unclaimed' }

export class AcquireRequester {
  private readonly spares = new TokenRanges()
  readonly gate: SubscriptionGate

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
    private readonly decide: (seat: QueueSlot, verdict: AcquireResult) => void,
    private readonly lines: WaitQueueMap,
    private readonly takingBack: ClaimCanceller,
    private readonly outage: OutageReporter,
    messages: NotificationSource,
    /** Called from time to time for a claim that has waited for a while. */
    private readonly waitsLong: (pending: PendingClaim) => void,
    /** Adds to a claimant's text how many claims share the seat. */
    private readonly withClaims: (info: string, claims: number) => string,
  ) {
    this.gate = new SubscriptionGate(
      store,
      messages,
      (seat) => this.request(seat),
      (seat, error) => this.failed(seat, error),
    )
  }

  /** Asks the server for a seat, unless a request is under way. */
  send(seat: QueueSlot): void {
    if (seat.isInFlight || seat.isClosed) return
    seat.isInFlight = true
    this.gate.submit(seat)
  }

  private request(seat: QueueSlot): void {
    if (seat.isClosed) return
    seat.sentAtMs = this.clock.now()
    seat.isContended = false
    seat.sentInfo = seat.pending.currentInfo
    const claims = seat.pending.queue?.reportClaimCount(seat) ?? 1
    seat.request.info = claims > 1 ? this.withClaims(seat.sentInfo, claims) : seat.sentInfo
    const { isProbe: isScout } = seat
    this.store.acquire(isScout ? { ...seat.request, queue: false } : seat.request).then(
      (reply) => {
        seat.isProbe = false
        seat.inDoubt ||= reply.isRepeated === true
        if (isScout && reply.status === 'busy' && seat.request.queue && !seat.isClosed) return this.askForPlace(seat)
        this.replied(seat, reply)
        if (isScout) this.gate.onProbeSettled(seat, false)
      },
      (error) => {
        seat.isProbe = false
        // A refusal is an answer. After any other error, the request may still reach the server.
        if (!(error instanceof StoreFailure && error.kind === 'refused')) seat.inDoubt = true
        this.failed(seat, error)
        if (isScout) this.gate.onProbeSettled(seat, false)
      },
    )
  }

  /** A scout has found the lock busy. */
  private askForPlace(seat: QueueSlot): void {
    this.lines.getForClaim(seat.pending)?.recordReply()
    // The server has nothing of this seat that would have to be withdrawn.
    if (!seat.inDoubt) seat.sentAtMs = undefined
    this.gate.onProbeSettled(seat, true)
  }

  private replied(seat: QueueSlot, reply: ClaimReply): void {
    seat.isInFlight = false
    this.takingBack.onReply(seat, reply.status)
    if (seat.isClosed) return
    this.answered(seat, reply)
    if (!seat.needsResend) return
    seat.needsResend = false
    this.send(seat)
  }

  private answered(seat: QueueSlot, reply: ClaimReply): void {
    const { pending } = seat
    const { claim } = pending
    seat.failureCount = 0
    const queue = reply.status === 'granted' ? pending.queue : this.lines.getForClaim(pending)
    queue?.recordReply()
    if (reply.status === 'waiting') return this.wait(seat, reply)
    if (reply.status === 'granted') return this.handleGrant(seat, reply, false)
    if (seat.isParked) return this.decide(seat, { kind: 'unclaimed' })
    switch (reply.status) {
      case 'busy':
        return this.decide(seat, { kind: 'busy' })
      case 'known':
        return this.decide(seat, { kind: 'known', cachedResult: reply.outcome })
      case 'conflict':
        return this.decide(seat, { kind: 'refused', error: refusals.createLimitConflictError(claim, reply.limit) })
      case 'withdrawn':
        return this.decide(seat, { kind: 'refused', error: refusals.createCanceledError(claim.name) })
    }
  }

  private wait(
    seat: QueueSlot,
    { ticket, nextEndMs, waiters, newTicket, pollMultiplier: patience = 1 }: Extract<ClaimReply, { status: 'waiting' }>,
  ): void {
    const { pending } = seat
    pending.reportWaiting()
    seat.request.ticket = ticket
    const queue = pending.queue as WaitQueue
    if (newTicket !== undefined) queue.ticketBaseline = { newTicket, atMs: seat.sentAtMs as number }
    queue.isFull = true
    queue.setContended(seat.isContended || waiters === undefined || waiters > queue.queuedSlotCount)
    queue.pollTimer.pollAtLeaseExpiry(nextEndMs)
    queue.pollTimer.pollPeriodically(patience * this.store.checkEveryMs, patience * pending.claim.ttlMs)
    if (this.clock.now() - pending.startedAtMs > LONG_MS) this.waitsLong(pending)
  }

  /** The server has granted the lock. @param pushed in a message, and not as an answer */
  handleGrant(seat: QueueSlot, grant: Grant, pushed: boolean): void {
    const { pending, request } = seat
    const { queue, claim } = pending
    if (seat.isParked) return this.decide(seat, { kind: 'unclaimed' })
    if (pushed) pending.reportWaiting()
    // A pushed grant may lack something: confirmation by replicas, a look for a known outcome, or a sign that this process lives. Asking
    // again does all of this, and renews the grant.
    if (pushed && (request.minReplicas || request.acceptCachedResult || this.store.detectsProcessExit)) return this.resend(seat)
    const nowMs = this.clock.now()
    if (deadlineMs(grant.validUntilMs, claim.ttlMs) <= nowMs + missedMs(this.clock, grant.validUntilMs - claim.ttlMs)) {
      // The grant is too old to be used. Asking again renews it, or puts the claim back into the queue.
      const problem = new StoreFailure('unreachable', `the grant took longer to arrive than its lease of ${claim.ttlMs} ms lasts`)
      if (pushed) this.resend(seat)
      else this.failed(seat, problem)
      return
    }
    const spare = claim.mode === 'counted' ? this.spares.addGrant(claim.name, grant.fencingToken) : undefined
    const tenure = new SharedGrant(request, grant, pushed, seat.inDoubt, seat.sentInfo, nowMs, spare)
    // The next claim in the server's queue goes first, whatever process it is of.
    if (claim.strictOrder) tenure.disableHandoff()
    seat.sharedGrant = tenure
    queue?.setContended(grant.othersWait !== false)
    // All readers enter together. A semaphore may have more permits left if this claim did not have to wait.
    const hasRoom = claim.mode === 'counted' && queue?.isFull === true && (claim.limit === 0 || !pushed)
    this.decide(seat, { kind: 'granted', sharedGrant: tenure, fencingToken: grant.fencingToken, grantedAtMs: nowMs, hasCapacity: hasRoom })
  }

  private failed(seat: QueueSlot, error: unknown): void {
    seat.isInFlight = false
    if (seat.isClosed) return this.takingBack.onFailure(seat)
    if (seat.isParked) return this.decide(seat, { kind: 'unclaimed' })
    const failure = error instanceof StoreFailure ? error : new StoreFailure('refused', String(error), error)
    const { claim } = seat.pending
    const queue = this.lines.getForClaim(seat.pending)
    if (failure.kind === 'conflict')
      return this.decide(seat, { kind: 'refused', error: refusals.createDataConflictError(claim.name, failure) })
    if (failure.kind === 'refused' || queue === undefined) {
      // The next claim must not take over this seat, because the server refuses this id.
      this.decide(seat, { kind: 'refused', error: refusals.createUnavailableError(claim.name, failure) })
      return this.takingBack.cancel(seat)
    }
    queue.recordFailure(failure)
    this.outage.watch()
    queue.pollTimer.scheduleRetry(this.store.checkEveryMs, seat.failureCount)
    seat.failureCount += 1
  }

  /** Asks again, because something has changed since the last request. */
  resend(seat: QueueSlot): void {
    if (seat.isInFlight) seat.needsResend = true
    else this.send(seat)
  }
}
