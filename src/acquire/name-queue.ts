/** The claims of this process that wait for one name, and what is known of the server's queue for it. */

import { isObserved, type LockEvents, publish } from '../events.js'
import type { Tenure } from '../lease/tenure.js'
import type { ClaimRequest, StoreFailure } from '../store/store.js'
import type { ClaimId } from '../util/claim-id.js'
import type { Clock, Timer } from '../util/clock.js'
import { contextNow, within } from '../util/context.js'
import { type LineEntry, WaitingLine } from '../util/waiting-line.js'
import { type Checks, CheckTimer } from './check-timer.js'
import { type Claim, type Granted, isSame, type Known, type Patience } from './claim.js'

/** If many more claims wait, the server is told after this time. */
const TELL_CLAIMS_MS = 1_000

export class NameQueue {
  readonly line = new WaitingLine<PendingClaim>()
  /** What the server is asked for. */
  readonly seats = new Set<Seat>()
  /** How many seats have a place in the server's queue, or ask for one. */
  places = 0
  /** A seat whose claim was handed the lock, and that no other claim needs. Kept for one turn of the event loop, in case one comes. */
  free: Seat | undefined
  private timer: CheckTimer | undefined
  /** The server has answered a request for this name. */
  answered = false
  /** Why the last request failed; undefined after an answer. */
  problem: StoreFailure | undefined
  /** A request for one of the seats has failed, and was perhaps not repeated yet. */
  private hasFailed = false
  /** The server has told one of these claims to wait. To ask for those behind it would only make the server's queue longer. */
  full = false
  /** Since when claims of other processes wait. Infinity: none do. Undefined: not known. */
  crowdedSinceMs: number | undefined
  /** The ticket that a new claim would have got at the last reply, and a moment no later than that. */
  tickets: { readonly newTicket: number; readonly atMs: number } | undefined
  /** How many claims the server was told of at the last request for the first seat. */
  private toldClaims = 1
  /** The limit of the first semaphore or reader claim. */
  private limit: number | undefined

  constructor(
    readonly name: string,
    private readonly checks: Checks,
    /** Whether the claims share one place in the server's queue. */
    private readonly shared: boolean,
    private readonly ask: (seat: Seat) => void,
  ) {}

  /** Made at its first use, because most claims get their lock at once. */
  get check(): CheckTimer {
    this.timer ??= new CheckTimer(this.checks, (whom) => {
      for (const seat of this.seats) {
        this.ask(seat)
        if (whom === 'one') break
      }
    })
    return this.timer
  }

  /** To be called when nobody waits any more. */
  close(): void {
    this.timer?.stop()
  }

  add(pending: PendingClaim): void {
    pending.queue = this
    this.line.add(pending)
    // `query` shows how many claims wait. Tell the server soon only if their number has doubled since it was last told.
    if (this.full && this.unseated >= 2 * this.toldClaims) this.check.checkWithin(TELL_CLAIMS_MS)
    if (pending.claim.mode === 'counted') this.limit ??= pending.claim.limit
  }

  /** How many claims have no seat. */
  private get unseated(): number {
    return this.line.size - this.seats.size
  }

  /** How many claims a seat stands for. The first one also stands for all claims without a seat. */
  tellClaims(seat: Seat): number {
    const [first] = this.seats
    if (seat !== first) return 1
    this.toldClaims = Math.max(0, this.unseated) + 1
    return this.toldClaims
  }

  addSeat(seat: Seat): void {
    this.seats.add(seat)
    if (seat.request.queue) this.places += 1
  }

  removeSeat(seat: Seat): void {
    if (this.seats.delete(seat) && seat.request.queue) this.places -= 1
  }

  /**
   * How to ask the server for a claim that has no seat yet: for the lock or a place in the queue, for the lock only, or not yet. Claims are
   * served in the order in which they came, so only those that could be granted together with the first are asked for.
   */
  due(pending: PendingClaim): 'place' | 'attempt' | undefined {
    const { claim, before } = pending
    if (this.line.first === pending) return 'place'
    // A claim of `once` needs a place to learn the outcome when the section ends, even behind claims that want the lock. One place is
    // enough for all of them.
    if (claim.orOutcome === true) return before?.claim.orOutcome === true ? undefined : 'place'
    if (!this.shared || claim.inOrder) return 'place'
    if (claim.mode !== 'counted') return undefined
    // The server admits each claim by its own limit.
    if (claim.limit !== this.limit) return 'place'
    if (this.full || before?.seat === undefined || !isSame(before.claim, claim)) return undefined
    const hasRoom = claim.limit === 0 || (this.seats.size + 1) * claim.permits <= claim.limit
    return hasRoom ? 'attempt' : undefined
  }

  /**
   * The ticket that a claim would have got if the server had been asked when the claim came, or a slightly later one. 0: it gets a new one.
   * So readers that waited here behind another reader enter together with it, and not behind a writer of another process that came later.
   */
  ticketOf({ claim, startedAtMs, announced }: PendingClaim): number {
    if (this.tickets === undefined || !announced || claim.mode !== 'counted' || claim.limit !== 0) return 0
    const { newTicket, atMs } = this.tickets
    return newTicket + Math.ceil((startedAtMs - atMs) * 1_000)
  }

  noteAnswer(): void {
    this.answered = true
    this.problem = undefined
  }

  /** A request for one of the seats has failed. */
  noteFailure(problem: StoreFailure): void {
    this.problem = problem
    this.hasFailed = true
  }

  /** Repeats failed requests. Called before the server is asked for a claim that must not overtake the others. */
  askForFailed(): void {
    if (!this.hasFailed) return
    this.hasFailed = false
    for (const seat of this.seats) if (seat.failures > 0) this.ask(seat)
  }

  /** The server has said whether claims of other processes wait. */
  setCrowded(crowded: boolean): void {
    if (!crowded) this.crowdedSinceMs = Number.POSITIVE_INFINITY
    else this.crowdedSinceMs = Math.min(this.crowdedSinceMs ?? Number.POSITIVE_INFINITY, this.checks.clock.now())
  }
}

/** A claim of this process that has not been decided yet. */
export class PendingClaim implements LineEntry<PendingClaim> {
  before: PendingClaim | undefined
  behind: PendingClaim | undefined
  /** What the server is asked for this claim. Undefined while a claim before it in the line wants the same. */
  seat: Seat | undefined
  /** The queue in which it waits. Undefined for a single attempt, and while it is alone. */
  queue: NameQueue | undefined
  /** It is undecided, and has needed no queue so far: see `lines.ts`. */
  isAlone = false
  settled = false
  /** The caller was told that the claim waits. */
  announced = false
  deadline: Timer | undefined
  readonly startedAtMs: number
  /** The text about the claimant that the server gets. It says more if the claim waits for long. */
  shownInfo: string
  /** The async context of the caller. Another claim may let this one go on, and its events still belong to this context. */
  readonly context = contextNow()
  stopListening: (() => void) | undefined
  /** The id of its next seat, if the server refuses its own. */
  spareId: string | undefined

  constructor(
    private claimId: string | ClaimId,
    readonly claim: Claim,
    readonly patience: Patience,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly settleWith: (found: Granted | Known | null) => void,
    private readonly failWith: (reason: unknown) => void,
  ) {
    this.startedAtMs = clock.now()
    this.shownInfo = claim.info
  }

  get id(): string {
    // Replaces the object by its text, which is made only once.
    this.claimId = String(this.claimId)
    return this.claimId
  }

  get priority(): number {
    return this.claim.priority
  }

  /** Decides the claim: it gets the lock. */
  grant(tenure: Tenure, fencingToken: number, grantedAtMs: number): void {
    const { claimId, startedAtMs, context } = this
    this.settleWith({ claimId, tenure, fencingToken, startedAtMs, grantedAtMs, context })
  }

  /** Decides the claim without a lock. Null: the lock was busy until the end of the wait. Otherwise it gets an outcome. */
  resolve(found: Known | null): void {
    this.tellUngranted(found !== null ? 'result' : this.patience.waitMs === 0 ? 'busy' : 'timeout')
    this.settleWith(found)
  }

  reject(reason: unknown): void {
    const { signal } = this.patience
    // Some signals don't say why they aborted.
    const isAborted = signal?.aborted === true && (signal.reason ?? reason) === reason
    this.tellUngranted(isAborted ? 'aborted' : 'failed', reason)
    this.failWith(reason)
  }

  private tellUngranted(reason: LockEvents['halocksmith:ungranted']['reason'], error?: unknown): void {
    if (!isObserved('halocksmith:ungranted')) return
    const message = { name: this.claim.name, id: this.id, reason, waitedMs: this.clock.now() - this.startedAtMs, error }
    within(this.context, () => publish('halocksmith:ungranted', message))
  }

  /** Tells the caller once that the claim waits. */
  announce(): void {
    if (this.announced || this.settled) return
    this.announced = true
    this.patience.onWaiting?.()
    if (isObserved('halocksmith:waiting')) {
      within(this.context, () => publish('halocksmith:waiting', { name: this.claim.name, id: this.id }))
    }
  }
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

/**
 * One request to the server, with its own id. If the claim has to wait, the seat has a place in the server's queue. Claims of this process
 * that want the same lock share a seat. It belongs to the first of them, and when that one is decided, the next takes it over with its
 * place.
 */
export class Seat {
  /** What the store is asked for: the same object each time. */
  readonly request: Mutable<ClaimRequest>
  /** A request is under way. */
  asking = false
  /** The request under way asks for no place in the queue, because messages do not arrive yet: see `gate.ts`. */
  isScout = false
  /** When the last request was sent. Undefined: none was that can have left something on the server. */
  askedAtMs: number | undefined
  /** Something has changed while a request was under way, and its answer may be older than that. */
  askAgain = false
  /** A request was never answered, and may still reach the server. */
  stray = false
  /** The grant. */
  tenure: Tenure | undefined
  /** The seat was granted, given up or refused. The server is not asked again under this id. */
  over = false
  /** Since the last request, a message has said that others wait. The answer may be older than that. */
  crowded = false
  /** How many requests have failed since the last answer. */
  failures = 0
  /** The text about the claimant in the last request. */
  shownInfo = ''

  constructor(
    /** The claim that gets the grant. */
    public pending: PendingClaim,
    queue: boolean,
    ticket = 0,
  ) {
    const { name, mode, permits, limit, ttlMs, priority, info, minReplicas, orOutcome, steal, keepForMs } = pending.claim
    this.request = {
      name,
      id: pending.spareId ?? pending.id,
      mode,
      permits,
      limit,
      ttlMs,
      priority,
      ticket,
      queue,
      info,
      minReplicas,
      orOutcome,
      steal,
      keepForMs,
    }
  }

  get id(): string {
    return this.request.id
  }

  /** Whether it is kept for the next claim: see {@link NameQueue.free}. */
  get isFree(): boolean {
    return this.pending.queue?.free === this
  }

  /** Whether a claim can take it over: it wants the same, with the same priority. */
  fits({ claim }: PendingClaim): boolean {
    return this.request.priority === claim.priority && isSame(this.request, claim)
  }

  /** Gives the seat to another claim that wants the same. */
  passTo(pending: PendingClaim): void {
    this.pending = pending
    pending.seat = this
  }
}
