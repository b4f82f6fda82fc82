/** Asks the server for a seat, and says what its answers mean for the claim. */

import { SpareTokens } from '../lease/spare-tokens.js'
import { Tenure } from '../lease/tenure.js'
import { type ClaimReply, type Grant, type LockStore, StoreFailure } from '../store/store.js'
import { type Clock, missedMs } from '../util/clock.js'
import { deadlineMs } from '../util/validity.js'
import { Gate, type Messages } from './gate.js'
import type { Lines } from './lines.js'
import type { NameQueue, PendingClaim, Seat } from './name-queue.js'
import type { Outage } from './outage.js'
import * as refusals from './refusals.js'
import type { TakingBack } from './taking-back.js'

/** Claims that have waited for longer than this are reported as long waits, at each answer. */
const LONG_MS = 1_000

/** What an answer of the server means for a claim. There is none while the claim waits. */
export type Verdict =
  | {
      readonly is: 'granted'
      readonly tenure: Tenure
      readonly fencingToken: number
      readonly atMs: number
      /** Other claims that want the same may be let in as well. */
      readonly hasRoom: boolean
    }
  /** The lock was busy, and the claim has no place in the queue. */
  | { readonly is: 'busy' }
  /** The claim gets the outcome of somebody else's section instead of the lock. */
  | { readonly is: 'known'; readonly outcome: string }
  | { readonly is: 'refused'; readonly reason: Error }
  /** The seat was kept for the next claim, which did not come. */
  | { readonly is: 'unclaimed' }

export class Asking {
  private readonly spares = new SpareTokens()
  readonly gate: Gate

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
    private readonly decide: (seat: Seat, verdict: Verdict) => void,
    private readonly lines: Lines,
    private readonly takingBack: TakingBack,
    private readonly outage: Outage,
    messages: Messages,
    /** Called from time to time for a claim that has waited for a while. */
    private readonly waitsLong: (pending: PendingClaim) => void,
    /** Adds to a claimant's text how many claims share the seat. */
    private readonly withClaims: (info: string, claims: number) => string,
  ) {
    this.gate = new Gate(
      store,
      messages,
      (seat) => this.request(seat),
      (seat, error) => this.failed(seat, error),
    )
  }

  /** Asks the server for a seat, unless a request is under way. */
  ask(seat: Seat): void {
    if (seat.asking || seat.over) return
    seat.asking = true
    this.gate.pass(seat)
  }

  private request(seat: Seat): void {
    if (seat.over) return
    seat.askedAtMs = this.clock.now()
    seat.crowded = false
    seat.shownInfo = seat.pending.shownInfo
    const claims = seat.pending.queue?.tellClaims(seat) ?? 1
    seat.request.info = claims > 1 ? this.withClaims(seat.shownInfo, claims) : seat.shownInfo
    const { isScout } = seat
    this.store.acquire(isScout ? { ...seat.request, queue: false } : seat.request).then(
      (reply) => {
        seat.isScout = false
        seat.stray ||= reply.isRepeated === true
        if (isScout && reply.status === 'busy' && seat.request.queue && !seat.over) return this.askForPlace(seat)
        this.replied(seat, reply)
        if (isScout) this.gate.returned(seat, false)
      },
      (error) => {
        seat.isScout = false
        // A refusal is an answer. After any other error, the request may still reach the server.
        if (!(error instanceof StoreFailure && error.kind === 'refused')) seat.stray = true
        this.failed(seat, error)
        if (isScout) this.gate.returned(seat, false)
      },
    )
  }

  /** A scout has found the lock busy. */
  private askForPlace(seat: Seat): void {
    this.lines.around(seat.pending)?.noteAnswer()
    // The server has nothing of this seat that would have to be withdrawn.
    if (!seat.stray) seat.askedAtMs = undefined
    this.gate.returned(seat, true)
  }

  private replied(seat: Seat, reply: ClaimReply): void {
    seat.asking = false
    this.takingBack.answered(seat, reply.status)
    if (seat.over) return
    this.answered(seat, reply)
    if (!seat.askAgain) return
    seat.askAgain = false
    this.ask(seat)
  }

  private answered(seat: Seat, reply: ClaimReply): void {
    const { pending } = seat
    const { claim } = pending
    seat.failures = 0
    const queue = reply.status === 'granted' ? pending.queue : this.lines.around(pending)
    queue?.noteAnswer()
    if (reply.status === 'waiting') return this.wait(seat, reply)
    if (reply.status === 'granted') return this.grant(seat, reply, false)
    if (seat.isFree) return this.decide(seat, { is: 'unclaimed' })
    switch (reply.status) {
      case 'busy':
        return this.decide(seat, { is: 'busy' })
      case 'known':
        return this.decide(seat, { is: 'known', outcome: reply.outcome })
      case 'conflict':
        return this.decide(seat, { is: 'refused', reason: refusals.otherLimit(claim, reply.limit) })
      case 'withdrawn':
        return this.decide(seat, { is: 'refused', reason: refusals.withdrawn(claim.name) })
    }
  }

  private wait(seat: Seat, { ticket, nextEndMs, waiters, newTicket, patience = 1 }: Extract<ClaimReply, { status: 'waiting' }>): void {
    const { pending } = seat
    pending.announce()
    seat.request.ticket = ticket
    const queue = pending.queue as NameQueue
    if (newTicket !== undefined) queue.tickets = { newTicket, atMs: seat.askedAtMs as number }
    queue.full = true
    queue.setCrowded(seat.crowded || waiters === undefined || waiters > queue.places)
    queue.check.expectLeaseEnd(nextEndMs)
    queue.check.checkRegularly(patience * this.store.checkEveryMs, patience * pending.claim.ttlMs)
    if (this.clock.now() - pending.startedAtMs > LONG_MS) this.waitsLong(pending)
  }

  /** The server has granted the lock. @param pushed in a message, and not as an answer */
  grant(seat: Seat, grant: Grant, pushed: boolean): void {
    const { pending, request } = seat
    const { queue, claim } = pending
    if (seat.isFree) return this.decide(seat, { is: 'unclaimed' })
    if (pushed) pending.announce()
    // A pushed grant may lack something: confirmation by replicas, a look for a known outcome, or a sign that this process lives. Asking
    // again does all of this, and renews the grant.
    if (pushed && (request.minReplicas || request.orOutcome || this.store.knowsDeath)) return this.askAnew(seat)
    const nowMs = this.clock.now()
    if (deadlineMs(grant.validUntilMs, claim.ttlMs) <= nowMs + missedMs(this.clock, grant.validUntilMs - claim.ttlMs)) {
      // The grant is too old to be used. Asking again renews it, or puts the claim back into the queue.
      const problem = new StoreFailure('unreachable', `the grant took longer to arrive than its lease of ${claim.ttlMs} ms lasts`)
      if (pushed) this.askAnew(seat)
      else this.failed(seat, problem)
      return
    }
    const spare = claim.mode === 'counted' ? this.spares.granted(claim.name, grant.fencingToken) : undefined
    const tenure = new Tenure(request, grant, pushed, seat.stray, seat.shownInfo, nowMs, spare)
    // The next claim in the server's queue goes first, whatever process it is of.
    if (claim.inOrder) tenure.seal()
    seat.tenure = tenure
    queue?.setCrowded(grant.othersWait !== false)
    // All readers enter together. A semaphore may have more permits left if this claim did not have to wait.
    const hasRoom = claim.mode === 'counted' && queue?.full === true && (claim.limit === 0 || !pushed)
    this.decide(seat, { is: 'granted', tenure, fencingToken: grant.fencingToken, atMs: nowMs, hasRoom })
  }

  private failed(seat: Seat, error: unknown): void {
    seat.asking = false
    if (seat.over) return this.takingBack.failed(seat)
    if (seat.isFree) return this.decide(seat, { is: 'unclaimed' })
    const failure = error instanceof StoreFailure ? error : new StoreFailure('refused', String(error), error)
    const { claim } = seat.pending
    const queue = this.lines.around(seat.pending)
    if (failure.kind === 'conflict') return this.decide(seat, { is: 'refused', reason: refusals.otherData(claim.name, failure) })
    if (failure.kind === 'refused' || queue === undefined) {
      // The next claim must not take over this seat, because the server refuses this id.
      this.decide(seat, { is: 'refused', reason: refusals.unavailable(claim.name, failure) })
      return this.takingBack.withdraw(seat)
    }
    queue.noteFailure(failure)
    this.outage.watch()
    queue.check.retry(this.store.checkEveryMs, seat.failures)
    seat.failures += 1
  }

  /** Asks again, because something has changed since the last request. */
  askAnew(seat: Seat): void {
    if (seat.asking) seat.askAgain = true
    else this.ask(seat)
  }
}
