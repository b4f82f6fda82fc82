/**
 * Where all claims wait. Each name has a line, and the server is asked for the first claim in it. That claim is woken by a message from the
 * server, or by the claim of this process that held the lock before it (`handOver`). Messages may be lost, so the server is asked again
 * when the holders' leases end, every few seconds, and when a connection returns.
 *
 * Every claim is decided in the end: granted, busy until the end of its wait, failed, or aborted.
 */

import type { Tenure } from '../lease/tenure.js'
import type { HandOverLimits } from '../options/locksmith.js'
import { type Grant, type LockStore, StoreFailure } from '../store/store.js'
import { reasonOf, whenAborted } from '../util/abort.js'
import { ChurningMap } from '../util/churning.js'
import { ClaimId } from '../util/claim-id.js'
import type { Clock } from '../util/clock.js'
import { within } from '../util/context.js'
import { setImmediate } from '../util/node.js'
import { RecentMap } from '../util/recent-map.js'
import { Asking, type Verdict } from './asking.js'
import { type Claim, type Granted, isSame, type Known, type Patience } from './claim.js'
import { Deadlines } from './deadlines.js'
import type { Messages } from './gate.js'
import { Lines } from './lines.js'
import { type NameQueue, PendingClaim, Seat } from './name-queue.js'
import { Outage } from './outage.js'
import * as refusals from './refusals.js'
import { TakingBack } from './taking-back.js'
import { TurnBudget } from './turn-budget.js'

/** How many ids are remembered for {@link WaitingRoom.maybeRevoked}. Each matters only until the store has answered one renewal. */
const MOST_REVOKED = 1_000

export class WaitingRoom {
  /** Ids of grants that the store may have revoked (`forceRelease`, `steal`). They are not handed off. */
  private readonly maybeRevoked = new RecentMap<string, true>(MOST_REVOKED)
  private readonly byId = new ChurningMap<string, Seat>()
  private readonly lines: Lines
  private readonly takingBack: TakingBack
  private readonly budget = new TurnBudget()
  private readonly outage: Outage
  private readonly asking: Asking
  private readonly deadlines: Deadlines
  private closed = false
  private count = 0

  constructor(
    private readonly store: LockStore,
    private readonly session: string,
    private readonly clock: Clock,
    private readonly limits: HandOverLimits,
    messages: Messages,
    /** Called from time to time for a claim that has waited for a while. */
    waitsLong: (pending: PendingClaim) => void = () => {},
    /** Adds to a claimant's text how many claims share its seat. */
    withClaims: (info: string, claims: number) => string = (info) => info,
  ) {
    this.takingBack = new TakingBack(store, clock)
    this.lines = new Lines(clock, limits.most > 0, (seat) => this.asking.ask(seat))
    this.deadlines = new Deadlines(store, clock, (pending, refusal) =>
      this.giveUp(pending, () => (refusal === undefined ? pending.resolve(null) : pending.reject(refusal))),
    )
    this.outage = new Outage(store, clock, () => this.lines.all())
    this.asking = new Asking(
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
  enter(claim: Claim, patience: Patience): Promise<Granted | Known | null> {
    return new Promise((resolve, reject) => {
      if (this.closed) return reject(refusals.closed(claim.name))
      const { signal, waitMs } = patience
      if (signal?.aborted) return reject(reasonOf(signal))
      const pending = new PendingClaim(this.nextId(), claim, patience, this.clock, resolve, reject)
      if (signal !== undefined)
        pending.stopListening = whenAborted(signal, () => this.giveUp(pending, () => pending.reject(reasonOf(signal))))
      if (waitMs > 0 && waitMs < Number.POSITIVE_INFINITY) this.deadlines.arm(pending, waitMs)
      if (waitMs === 0) return this.seat(pending, false)
      if (!this.store.hasAnswered) this.outage.watch()
      const queue = this.lines.add(pending)
      if (queue === undefined) return this.seat(pending, true)
      this.admit(pending, queue)
      if (pending.seat === undefined) pending.announce()
    })
  }

  /**
   * Called when a holder releases the lock. True: the next claim of this process has it now, under the same tenure. False: it has to go
   * back to the server, because no claim here may have it, or others have waited long enough.
   */
  handOver(name: string, tenure: Tenure, nowMs = this.clock.now()): boolean {
    const queue = this.lines.of(name)
    const heir = queue?.line.first
    // Give up the kept seat before the release, which would otherwise grant it.
    if (queue?.free !== undefined) this.giveFree(queue, queue.free)
    if (queue === undefined || heir === undefined || !isSame(tenure.asked, heir.claim)) return false
    if (this.maybeRevoked.get(tenure.id)) return false
    const fencingToken = tenure.handOff(nowMs, heir.priority, queue.crowdedSinceMs, this.limits, this.store.claimWindowMs)
    if (fencingToken === undefined) return false
    heir.announce()
    this.settle(heir, () => this.budget.spend(nowMs, () => heir.grant(tenure, fencingToken, nowMs)))
    if (heir.seat !== undefined) this.vacate(heir.seat, queue, true)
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
  unseated(name?: string): PendingClaim[] {
    const queues = name === undefined ? this.lines.all() : [this.lines.of(name)].filter((queue) => queue !== undefined)
    return queues.flatMap(({ line }) => [...line].filter(({ seat }) => seat === undefined))
  }

  /** Resolves when the requests that wait for messages were sent: all, or those for one name. Undefined: there are none. */
  whenAsked(name?: string): Promise<unknown> | undefined {
    return this.asking.gate.opened(name)
  }

  /** The text about the claimant for a waiter that the server knows by this id. Undefined: it is not of this locksmith. */
  infoOf(id: string): string | undefined {
    return this.byId.get(id)?.pending.shownInfo
  }

  /** Asks the server for a waiting claim, even if other claims of this process are before it. */
  askFor(pending: PendingClaim): void {
    if (pending.settled) return
    if (pending.seat === undefined) this.seat(pending, true)
    else this.asking.askAnew(pending.seat)
  }

  /** Ends the wait of a claim. */
  refuse(pending: PendingClaim, reason: Error): void {
    this.giveUp(pending, () => pending.reject(reason))
  }

  /** The server has sent a grant. */
  onGranted(id: string, grant: Grant): void {
    const seat = this.byId.get(id)
    if (seat !== undefined) this.asking.grant(seat, grant, true)
    else this.takingBack.onGranted(id)
  }

  /** The server has sent word of a change. Asks again if the claim is undecided. False: the message may be about a lock that was just granted. */
  onChanged(id: string): boolean {
    const seat = this.byId.get(id)
    const isNews = seat !== undefined && !seat.asking
    if (!isNews) this.maybeRevoked.set(id, true)
    if (seat !== undefined) this.asking.askAnew(seat)
    return isNews
  }

  /** The server has sent word that other processes wait for the same name. */
  onOthersWait(id: string): void {
    const seat = this.byId.get(id)
    if (seat === undefined) return
    seat.crowded = true
    this.lines.around(seat.pending)?.setCrowded(true)
  }

  /** The connection is back, and messages may have been missed: asks again for all claims. */
  onRestored(): void {
    for (const seat of this.byId.values()) this.asking.askAnew(seat)
  }

  onDisconnected(error: Error): void {
    const problem = new StoreFailure('unreachable', error.message, error)
    for (const queue of this.lines.all()) queue.problem ??= problem
  }

  /** Refuses new claims and rejects those that wait. Resolves when the server has none of them any more. */
  async close(): Promise<void> {
    this.closed = true
    // Claims that were handed a lock get it now, and give it back.
    this.budget.flush()
    for (const queue of this.lines.all()) {
      const { line, free } = queue
      if (free !== undefined) this.giveFree(queue, free)
      // Begin with the last, so that no claim takes over a seat.
      for (const pending of [...line].reverse()) this.giveUp(pending, () => pending.reject(refusals.closed(pending.claim.name)))
    }
    for (const { pending } of this.byId.values()) this.giveUp(pending, () => pending.reject(refusals.closed(pending.claim.name)))
    this.outage.close()
    this.lines.close()
    await this.takingBack.finish()
  }

  /** Gives a claim a seat if the server should be asked for it now. */
  private admit(pending: PendingClaim, queue: NameQueue): void {
    const due = queue.due(pending)
    if (due !== undefined) this.seat(pending, due === 'place')
  }

  private admitLater(pending: PendingClaim, queue: NameQueue): void {
    // In most cases it has taken over the seat of the claim before it.
    if (pending.seat === undefined) within(pending.context, () => this.admit(pending, queue))
  }

  /**
   * Called when a claim has left the line: asks the server for the new first one.
   *
   * @param hasRoom asks for the claims behind it too, because a semaphore or readers may let in more
   * @param heir another claim to ask for, see {@link heirOf}
   */
  private advance(queue: NameQueue, hasRoom = false, heir?: PendingClaim): void {
    const { first } = queue.line
    if (first === undefined) {
      if (queue.seats.size > 0) return
      queue.close()
      return this.lines.remove(queue.name)
    }
    this.admitLater(first, queue)
    if (heir?.settled === false) this.admitLater(heir, queue)
    if (!hasRoom) return
    queue.full = false
    for (const pending of queue.line) {
      this.admitLater(pending, queue)
      if (pending.seat === undefined) return
    }
  }

  private seat(pending: PendingClaim, place: boolean): void {
    const { queue } = pending
    if (place && queue?.free?.fits(pending)) {
      const { free } = queue
      queue.free = undefined
      this.pass(free, pending)
      return pending.announce()
    }
    // Needed for a single attempt too, which has no queue itself.
    if (pending.claim.inOrder && !pending.isAlone) this.lines.of(pending.claim.name)?.askForFailed()
    const seat = new Seat(pending, place, queue?.ticketOf(pending))
    pending.seat = seat
    this.byId.set(seat.id, seat)
    queue?.addSeat(seat)
    this.asking.ask(seat)
  }

  private decide(seat: Seat, verdict: Verdict): void {
    const { pending } = seat
    const { queue } = pending
    switch (verdict.is) {
      case 'granted': {
        const { tenure, fencingToken, atMs, hasRoom } = verdict
        return this.end(seat, () => pending.grant(tenure, fencingToken, atMs), hasRoom)
      }
      case 'busy':
        return queue === undefined ? this.end(seat, () => pending.resolve(null)) : this.standBack(seat, queue)
      case 'known':
        if (queue !== undefined) this.tellKnown(queue, verdict.outcome, pending)
        return this.end(seat, () => pending.resolve({ known: verdict.outcome }))
      case 'refused':
        return this.end(seat, () => pending.reject(verdict.reason))
      case 'unclaimed':
        return this.giveFree(queue as NameQueue, seat)
    }
  }

  /** Gives an outcome to all claims that wait for it. Settles them before their seats go, or the server would be asked for each next one. */
  private tellKnown({ line }: NameQueue, outcome: string, except?: PendingClaim): void {
    const known = { known: outcome }
    const seats: Seat[] = []
    for (const pending of [...line]) {
      if (pending === except || pending.claim.orOutcome !== true) continue
      if (pending.seat !== undefined) seats.push(pending.seat)
      this.settle(pending, () => pending.resolve(known))
    }
    for (const seat of seats) this.leave(seat)
  }

  /** The server had no room for a claim beside the first one. So it waits without a seat. */
  private standBack(seat: Seat, queue: NameQueue): void {
    const { pending } = seat
    this.forget(seat)
    pending.seat = undefined
    // The request may still reach the server, so its id was withdrawn.
    if (seat.stray) pending.spareId = String(this.nextId())
    queue.full = true
    pending.announce()
    this.admit(pending, queue)
  }

  /** Decides a claim that is given up. The server may have a place in the queue for it, or may grant it at this moment. */
  private giveUp(pending: PendingClaim, decide: () => void): void {
    if (pending.settled) return
    const { seat, queue } = pending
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
  private vacate(seat: Seat, queue: NameQueue | undefined, handedOn = false, next = queue?.line.first): void {
    if (seat.request.queue && queue !== undefined) {
      if (next !== undefined && next.seat === undefined && seat.fits(next)) return this.pass(seat, next)
      if (next === undefined && handedOn) {
        queue.free = seat
        setImmediate(() => this.giveFree(queue, seat))
        return
      }
    }
    this.leave(seat)
  }

  private pass(seat: Seat, next: PendingClaim): void {
    const { shownInfo, claim } = seat.pending
    seat.passTo(next)
    // The text that the server has is about the other claim.
    if (shownInfo !== claim.info) this.asking.askAnew(seat)
  }

  /** Gives up a seat that was kept for the next claim. */
  private giveFree(queue: NameQueue, seat: Seat): void {
    if (queue.free !== seat) return
    queue.free = undefined
    this.leave(seat)
    this.advance(queue)
  }

  private leave(seat: Seat): void {
    this.forget(seat)
    this.takingBack.leave(seat)
  }

  /** The server has decided the claim of this seat. */
  private end(seat: Seat, decide: () => void, hasRoom = false): void {
    const { pending } = seat
    const heir = heirOf(pending)
    this.forget(seat)
    this.settle(pending, decide)
    if (pending.queue !== undefined) this.advance(pending.queue, hasRoom, heir)
  }

  private forget(seat: Seat): void {
    seat.over = true
    this.byId.delete(seat.id)
    seat.pending.queue?.removeSeat(seat)
  }

  private settle(pending: PendingClaim, decide: () => void): void {
    pending.settled = true
    pending.deadline?.cancel()
    pending.stopListening?.()
    if (pending.isAlone) this.lines.remove(pending.claim.name)
    pending.isAlone = false
    pending.queue?.line.remove(pending)
    decide()
  }

  private nextId(): ClaimId {
    return new ClaimId(this.session, ++this.count)
  }
}

/** Of claims that wait for the same outcome, one asks for all. Returns the one that asks after this claim has left, or undefined. */
function heirOf({ claim, behind }: PendingClaim): PendingClaim | undefined {
  return claim.orOutcome === true && behind?.claim.orOutcome === true ? behind : undefined
}
