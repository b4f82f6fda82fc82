/**
 * One grant of the server, which several claims of this process may use one after the other. Each hands the lock off to the next without
 * asking the server, which sees one holder all the time. Each has a larger fencing token than the one before.
 */

import type { HandoffLimits } from '../options/locksmith.js'
import type { ClaimRequest, Grant } from '../store/store.js'
import { deadlineMs } from '../util/time/lease-timing.js'
import { TokenRange } from './token-ranges.js'

/** How many µs the server's clock advances in 1 ms of ours, at least. `validity.ts` explains the 1 %. */
const TOKENS_PER_MS = 990

/** If less than this part of the lease is left, the lock is not handed off. */
const LEAST_LEFT = 2 / 3

export class SharedGrant {
  readonly firstToken: number
  /** The largest token that was used. */
  lastToken: number
  /** Until when the lock is certainly held, and the moment from which that was counted. */
  validUntilMs = 0
  validFromMs = 0
  /** `validUntilMs` less a safety margin. */
  deadlineMs = 0
  /** The lock was released, or lost. */
  isFinished = false
  /** A renewal has succeeded, so that a pushed grant has its whole lease. */
  private confirmed = false
  /** The lock is not handed off any more. For example, another process may know the id, which must then end with its claim. */
  private sealed = false
  /** Since when claims of other processes wait, and how often the lock was handed off since. */
  private crowdedSinceMs = Number.POSITIVE_INFINITY
  private handedOn = 0
  /** The priority of the claim that holds the lock now. */
  private priority: number
  // Copied from the grant, which is not kept itself: a process may have very many.
  /** For how long the lock was granted at most. */
  private readonly leaseMs: number
  private readonly canHandOn: boolean
  private readonly spareTokensOnly: boolean
  private readonly wasAlone: boolean

  constructor(
    /** The request that was granted. */
    public request: Pick<
      ClaimRequest,
      'id' | 'mode' | 'permits' | 'limit' | 'ttlMs' | 'priority' | 'minReplicas' | 'acceptCachedResult' | 'keepForMs'
    >,
    grant: Grant,
    /** The grant came in a message. The server keeps it for a claim window only, until a renewal confirms it. */
    readonly wasPushed: boolean,
    /** A request for it was never answered, and may still reach the server. The release takes care of that. */
    public inDoubt: boolean,
    /** The text about the claimant that the server has. */
    readonly info: string,
    /** When this process received the grant. */
    readonly receivedAtMs: number,
    /** Spare tokens, for a semaphore or readers, or for several independent servers. */
    private spare?: TokenRange,
  ) {
    this.canHandOn = grant.allowsHandoff === true
    this.spareTokensOnly = grant.spareTokensOnly === true
    this.wasAlone = grant.othersWait === false
    this.priority = request.priority
    this.firstToken = grant.fencingToken
    this.lastToken = grant.fencingToken
    // Never believe in a longer lease than was asked for, whatever the server says.
    const { ttlMs, keepForMs = 0 } = request
    this.leaseMs = Math.max(ttlMs, grant.validUntilMs - receivedAtMs > ttlMs ? keepForMs : 0)
    this.setValid(Math.min(grant.validUntilMs, receivedAtMs + this.leaseMs), this.leaseMs)
  }

  get id(): string {
    return this.request.id
  }

  /** Whether the grant was pushed and is not confirmed yet: the server keeps it for a claim window only. */
  get isProvisional(): boolean {
    return this.wasPushed && !this.confirmed
  }

  /** Whether a larger token was used than the server knows. The release tells it. */
  get hasUnreportedToken(): boolean {
    return this.lastToken !== this.firstToken
  }

  /** A token of another lock was used together with this one. Later tokens must be larger. */
  raiseToken(fencingToken: number): void {
    this.lastToken = Math.max(this.lastToken, fencingToken)
  }

  /**
   * The server has confirmed the lease. An older answer that arrives later changes nothing, because renewals never shorten a lease.
   *
   * @param missedMs how much time the clock may have missed since a moment. A lease that was counted from before that may only look longer
   */
  confirm(validUntilMs: number, leaseMs: number, missedMs: (sinceMs: number) => number = () => 0): void {
    this.confirmed ||= leaseMs > 1
    // A renewal for 1 ms shows that the lease lasts, and not for how long.
    if (leaseMs <= 1 && validUntilMs < this.validUntilMs) return
    const isLonger = validUntilMs - missedMs(validUntilMs - leaseMs) > this.validUntilMs - missedMs(this.validFromMs)
    if (isLonger) this.setValid(validUntilMs, leaseMs)
  }

  /** Shortens the lease to this moment, because the lock was passed on. */
  capValidity(untilMs: number, leaseMs: number): void {
    if (untilMs < this.validUntilMs) this.setValid(untilMs, leaseMs)
  }

  private setValid(untilMs: number, leaseMs: number): void {
    this.validUntilMs = untilMs
    // A lease without an end is not counted from any moment: take the beginning.
    this.validFromMs = untilMs < Number.POSITIVE_INFINITY ? untilMs - leaseMs : this.receivedAtMs
    this.deadlineMs = deadlineMs(untilMs, leaseMs)
  }

  /** A writer has become a reader. The lock is not handed off any more, because readers of other processes get tokens meanwhile. */
  downgrade(): void {
    this.request = { ...this.request, mode: 'counted', permits: 1, limit: 0 }
    this.disableHandoff()
  }

  /** From now on, the lock is not handed off. */
  disableHandoff(): void {
    this.sealed = true
  }

  /**
   * Hands the lock off to the next claim of this process, and returns its token. Undefined: the lock has to go back to the server.
   *
   * @param priority of the next claim. The priorities of other processes are not known, so while their claims wait, it must not be lower
   * than the present
   * @param crowdedSinceMs since when claims of other processes wait. Infinity: none do. Undefined: not known since the grant
   * @param fullLeaseMs how long the server keeps a grant that is not confirmed
   */
  handOff(
    nowMs: number,
    priority: number,
    crowdedSinceMs: number | undefined,
    limits: HandoffLimits,
    fullLeaseMs: number,
  ): number | undefined {
    if (!this.canHandOn || this.sealed || limits.maxCount === 0) return undefined
    const leftMs = this.validUntilMs - nowMs
    // `extend` has made the lease longer than the next holder wants. If this process died, others would have to wait for its end.
    if (leftMs > this.leaseMs || leftMs < Math.min(fullLeaseMs, this.request.ttlMs) * LEAST_LEFT) return undefined
    if (this.isCrowdedOut(nowMs, priority, crowdedSinceMs, limits)) return undefined
    const token = this.nextToken(nowMs)
    if (token === undefined) return undefined
    this.lastToken = token
    this.priority = priority
    return token
  }

  private isCrowdedOut(
    nowMs: number,
    priority: number,
    crowdedSinceMs: number | undefined,
    { maxCount: most, maxDurationMs: forMs }: HandoffLimits,
  ): boolean {
    if (crowdedSinceMs === Number.POSITIVE_INFINITY) {
      this.crowdedSinceMs = crowdedSinceMs
      this.handedOn = 0
      return false
    }
    // Without news, assume that others wait. Claims with very short waits never get news, and would keep the lock in this process for ever.
    const sinceMs = crowdedSinceMs ?? (this.wasAlone ? nowMs : this.receivedAtMs)
    this.crowdedSinceMs = Math.min(this.crowdedSinceMs, Math.max(sinceMs, this.receivedAtMs))
    if (priority < this.priority || this.handedOn >= most || nowMs - this.crowdedSinceMs >= forMs) return true
    this.handedOn += 1
    return false
  }

  /** See {@link Grant.allowsHandoff}. */
  private nextToken(nowMs: number): number | undefined {
    const isSpare = this.request.mode === 'counted' || this.spareTokensOnly
    const token = isSpare ? this.spareToken() : this.firstToken + Math.floor((nowMs - this.receivedAtMs) * TOKENS_PER_MS)
    return token !== undefined && token > this.lastToken ? token : undefined
  }

  private spareToken(): number | undefined {
    this.spare ??= new TokenRange(this.firstToken)
    return this.spare.take()
  }
}
