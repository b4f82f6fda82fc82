/** The claims of this process that wait for one name, and what is known of the server's queue for it. */

import { hasSubscribers, type LockEvents, publish } from '../events.js'
import type { SharedGrant } from '../lease/shared-grant.js'
import type { ClaimRequest, StoreFailure } from '../store/store.js'
import { captureContext, runInContext } from '../util/async/context.js'
import type { ClaimId } from '../util/claim-id.js'
import { PriorityQueue, type PriorityQueueEntry } from '../util/collections/priority-queue.js'
import type { Clock, Timer } from '../util/time/clock.js'
import { type CacheHit, type Claim, type GrantedClaim, isHandoffCompatible, type WaitOptions } from './claim.js'
import { type PollScheduler, PollTimer } from './poll-timer.js'

/** If many more claims wait, the server is told after this time. */
const TELL_CLAIMS_MS = 1_000

export class WaitQueue {
  readonly waiters = new PriorityQueue<PendingClaim>()
  /** What the server is asked for. */
  readonly slots = new Set<QueueSlot>()
  /** How many seats have a place in the server's queue, or ask for one. */
  queuedSlotCount = 0
  /** A seat whose claim was handed the lock, and that no other claim needs. Kept for one turn of the event loop, in case one comes. */
  parkedSlot: QueueSlot | undefined
  private timer: PollTimer | undefined
  /** The server has answered a request for this name. */
  hasResponded = false
  /** Why the last request failed; undefined after an answer. */
  lastError: StoreFailure | undefined
  /** A request for one of the seats has failed, and was perhaps not repeated yet. */
  private hasFailed = false
  /** The server has told one of these claims to wait. To ask for those behind it would only make the server's queue longer. */
  isFull = false
  /** Since when claims of other processes wait. Infinity: none do. Undefined: not known. */
  contendedSinceMs: number | undefined
  /** The ticket that a new claim would have got at the last reply, and a moment no later than that. */
  ticketBaseline: { readonly newTicket: number; readonly atMs: number } | undefined
  /** How many claims the server was told of at the last request for the first seat. */
  private toldClaims = 1
  /** The limit of the first semaphore or reader claim. */
  private limit: number | undefined

  constructor(
    readonly name: string,
    private readonly checks: PollScheduler,
    /** Whether the claims share one place in the server's queue. */
    private readonly shared: boolean,
    private readonly ask: (seat: QueueSlot) => void,
  ) {}

  /** Made at its first use, because most claims get their lock at once. */
  get pollTimer(): PollTimer {
    this.timer ??= new PollTimer(this.checks, (whom) => {
      for (const seat of this.slots) {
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
    this.waiters.add(pending)
    // `query` shows how many claims wait. Tell the server soon only if their number has doubled since it was last told.
    if (this.isFull && this.unseated >= 2 * this.toldClaims) this.pollTimer.pollWithin(TELL_CLAIMS_MS)
    if (pending.claim.mode === 'counted') this.limit ??= pending.claim.limit
  }

  /** How many claims have no seat. */
  private get unseated(): number {
    return this.waiters.size - this.slots.size
  }

  /** How many claims a seat stands for. The first one also stands for all claims without a seat. */
  reportClaimCount(seat: QueueSlot): number {
    const [first] = this.slots
    if (seat !== first) return 1
    this.toldClaims = Math.max(0, this.unseated) + 1
    return this.toldClaims
  }

  addSlot(seat: QueueSlot): void {
    this.slots.add(seat)
    if (seat.request.queue) this.queuedSlotCount += 1
  }

  removeSlot(seat: QueueSlot): void {
    if (this.slots.delete(seat) && seat.request.queue) this.queuedSlotCount -= 1
  }

  /**
   * How to ask the server for a claim that has no seat yet: for the lock or a place in the queue, for the lock only, or not yet. Claims are
   * served in the order in which they came, so only those that could be granted together with the first are asked for.
   */
  getRequestKind(pending: PendingClaim): 'place' | 'attempt' | undefined {
    const { claim, prev: before } = pending
    if (this.waiters.first === pending) return 'place'
    // A claim of `once` needs a place to learn the outcome when the section ends, even behind claims that want the lock. One place is
    // enough for all of them.
    if (claim.acceptCachedResult === true) return before?.claim.acceptCachedResult === true ? undefined : 'place'
    if (!this.shared || claim.strictOrder) return 'place'
    if (claim.mode !== 'counted') return undefined
    // The server admits each claim by its own limit.
    if (claim.limit !== this.limit) return 'place'
    if (this.isFull || before?.slot === undefined || !isHandoffCompatible(before.claim, claim)) return undefined
    const hasRoom = claim.limit === 0 || (this.slots.size + 1) * claim.permits <= claim.limit
    return hasRoom ? 'attempt' : undefined
  }

  /**
   * The ticket that a claim would have got if the server had been asked when the claim came, or a slightly later one. 0: it gets a new one.
   * So readers that waited here behind another reader enter together with it, and not behind a writer of another process that came later.
   */
  estimateTicket({ claim, startedAtMs, isWaitReported: announced }: PendingClaim): number {
    if (this.ticketBaseline === undefined || !announced || claim.mode !== 'counted' || claim.limit !== 0) return 0
    const { newTicket, atMs } = this.ticketBaseline
    return newTicket + Math.ceil((startedAtMs - atMs) * 1_000)
  }

  recordReply(): void {
    this.hasResponded = true
    this.lastError = undefined
  }

  /** A request for one of the seats has failed. */
  recordFailure(problem: StoreFailure): void {
    this.lastError = problem
    this.hasFailed = true
  }

  /** Repeats failed requests. Called before the server is asked for a claim that must not overtake the others. */
  retryFailed(): void {
    if (!this.hasFailed) return
    this.hasFailed = false
    for (const seat of this.slots) if (seat.failureCount > 0) this.ask(seat)
  }

  /** The server has said whether claims of other processes wait. */
  setContended(crowded: boolean): void {
    if (!crowded) this.contendedSinceMs = Number.POSITIVE_INFINITY
    else this.contendedSinceMs = Math.min(this.contendedSinceMs ?? Number.POSITIVE_INFINITY, this.checks.clock.now())
  }
}

/** A claim of this process that has not been decided yet. */
export class PendingClaim implements PriorityQueueEntry<PendingClaim> {
  prev: PendingClaim | undefined
  next: PendingClaim | undefined
  /** What the server is asked for this claim. Undefined while a claim before it in the line wants the same. */
  slot: QueueSlot | undefined
  /** The queue in which it waits. Undefined for a single attempt, and while it is alone. */
  queue: WaitQueue | undefined
  /** It is undecided, and has needed no queue so far: see `lines.ts`. */
  isSoleWaiter = false
  settled = false
  /** The caller was told that the claim waits. */
  isWaitReported = false
  timeoutTimer: Timer | undefined
  readonly startedAtMs: number
  /** The text about the claimant that the server gets. It says more if the claim waits for long. */
  currentInfo: string
  /** The async context of the caller. Another claim may let this one go on, and its events still belong to this context. */
  readonly context = captureContext()
  removeAbortListener: (() => void) | undefined
  /** The id of its next seat, if the server refuses its own. */
  replacementId: string | undefined

  constructor(
    private claimId: string | ClaimId,
    readonly claim: Claim,
    readonly waitOptions: WaitOptions,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly settleWith: (found: GrantedClaim | CacheHit | null) => void,
    private readonly failWith: (reason: unknown) => void,
  ) {
    this.startedAtMs = clock.now()
    this.currentInfo = claim.info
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
  grant(tenure: SharedGrant, fencingToken: number, grantedAtMs: number): void {
    const { claimId, startedAtMs, context } = this
    this.settleWith({ claimId, sharedGrant: tenure, fencingToken, startedAtMs, grantedAtMs, context })
  }

  /** Decides the claim without a lock. Null: the lock was busy until the end of the wait. Otherwise it gets an outcome. */
  resolve(found: CacheHit | null): void {
    this.tellUngranted(found !== null ? 'result' : this.waitOptions.waitMs === 0 ? 'busy' : 'timeout')
    this.settleWith(found)
  }

  reject(reason: unknown): void {
    const { signal } = this.waitOptions
    // Some signals don't say why they aborted.
    const isAborted = signal?.aborted === true && (signal.reason ?? reason) === reason
    this.tellUngranted(isAborted ? 'aborted' : 'failed', reason)
    this.failWith(reason)
  }

  private tellUngranted(reason: LockEvents['halocksmith:ungranted']['reason'], error?: unknown): void {
    if (!hasSubscribers('halocksmith:ungranted')) return
    const message = { name: this.claim.name, id: this.id, reason, waitedMs: this.clock.now() - this.startedAtMs, error }
    runInContext(this.context, () => publish('halocksmith:ungranted', message))
  }

  /** Tells the caller once that the claim waits. */
  reportWaiting(): void {
    if (this.isWaitReported || this.settled) return
    this.isWaitReported = true
    this.waitOptions.onWaiting?.()
    if (hasSubscribers('halocksmith:waiting')) {
      runInContext(this.context, () => publish('halocksmith:waiting', { name: this.claim.name, id: this.id }))
    }
  }
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

/**
 * One request to the server, with its own id. If the claim has to wait, the seat has a place in the server's queue. Claims of this process
 * that want the same lock share a seat. It belongs to the first of them, and when that one is decided, the next takes it over with its
 * place.
 */
export class QueueSlot {
  /** What the store is asked for: the same object each time. */
  readonly request: Mutable<ClaimRequest>
  /** A request is under way. */
  isInFlight = false
  /** The request under way asks for no place in the queue, because messages do not arrive yet: see `gate.ts`. */
  isProbe = false
  /** When the last request was sent. Undefined: none was that can have left something on the server. */
  sentAtMs: number | undefined
  /** Something has changed while a request was under way, and its answer may be older than that. */
  needsResend = false
  /** A request was never answered, and may still reach the server. */
  inDoubt = false
  /** The grant. */
  sharedGrant: SharedGrant | undefined
  /** The seat was granted, given up or refused. The server is not asked again under this id. */
  isClosed = false
  /** Since the last request, a message has said that others wait. The answer may be older than that. */
  isContended = false
  /** How many requests have failed since the last answer. */
  failureCount = 0
  /** The text about the claimant in the last request. */
  sentInfo = ''

  constructor(
    /** The claim that gets the grant. */
    public pending: PendingClaim,
    queue: boolean,
    ticket = 0,
  ) {
    const {
      name,
      mode,
      permits,
      limit,
      ttlMs,
      priority,
      info,
      minReplicas,
      acceptCachedResult: orOutcome,
      steal,
      keepForMs,
    } = pending.claim
    this.request = {
      name,
      id: pending.replacementId ?? pending.id,
      mode,
      permits,
      limit,
      ttlMs,
      priority,
      ticket,
      queue,
      info,
      minReplicas,
      acceptCachedResult: orOutcome,
      steal,
      keepForMs,
    }
  }

  get id(): string {
    return this.request.id
  }

  /** Whether it is kept for the next claim: see {@link WaitQueue.parkedSlot}. */
  get isParked(): boolean {
    return this.pending.queue?.parkedSlot === this
  }

  /** Whether a claim can take it over: it wants the same, with the same priority. */
  isCompatibleWith({ claim }: PendingClaim): boolean {
    return this.request.priority === claim.priority && isHandoffCompatible(this.request, claim)
  }

  /** Gives the seat to another claim that wants the same. */
  transferTo(pending: PendingClaim): void {
    this.pending = pending
    pending.slot = this
  }
}
