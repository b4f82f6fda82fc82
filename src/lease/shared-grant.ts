/**
 * A lock granted by the store, which several acquire calls (claims) in this process may hold in succession. Each hands it off to the next
 * without a request, so the store sees a single holder throughout. Every holder gets a larger fencing token than the previous one.
 */

import type { HandoffLimits } from '../options/locksmith.js'
import type { ReleaseCountdown } from '../store/release-countdown.js'
import { type ClaimRequest, type Grant, HANDOFF_TOKENS, SPARE_TOKENS, VERIFY_TTL_MS } from '../store/store.js'
import { deadlineMs, MAX_HANDOFF_AGE_MS, minStartingLeaseMs } from '../util/time/lease-timing.js'
import { TokenRange } from './token-ranges.js'

/** The minimum number of microseconds that the store's clock advances per local millisecond. `lease-timing.ts` explains the 1% drift. */
const TOKENS_PER_MS = 990

/** Whether other processes wait for a lock: `unknown`, `none`, or the time at which they started waiting. */
export type Contention = 'unknown' | 'none' | number

/** The request that a grant belongs to. `storedInfo` and `inDoubt` initialize {@link SharedGrant.info} and {@link SharedGrant.inDoubt}. */
interface SentRequest {
  readonly request: Pick<
    ClaimRequest,
    'id' | 'mode' | 'permits' | 'limit' | 'ttlMs' | 'priority' | 'minReplicas' | 'acceptCachedResult' | 'keepForMs'
  >
  readonly storedInfo: string | undefined
  readonly inDoubt: boolean
}

export class SharedGrant {
  request: SentRequest['request']
  /** The claim info (JSON that describes the caller, see `lock-info.ts`) that the store has, or undefined if that is uncertain. */
  info: string | undefined
  /** The outcome of a request with this id is unknown: it got no reply and may still reach the store. The release cancels it. */
  inDoubt: boolean
  /** The options of the release, if it had any. Every later cancellation of its id repeats them. */
  getReleaseOptions: ReleaseCountdown | undefined
  /** Reserved tokens, used by semaphores, readers and quorum stores. */
  tokenRange: TokenRange | undefined
  /**
   * The current token is the first from the range of a newer grant. The store must confirm this grant before that token is used: if it was
   * lost, the token may exceed that of the holder that replaced it.
   */
  isTokenUnconfirmed = false
  /** The grant comes from `restore()`. Its token may be that of a handoff, which the store has not seen. */
  isRestored = false
  wasHandedOff = false
  readonly firstToken: number
  /** The largest token used so far. */
  lastToken: number
  /** The time until which the lock is certainly held, and the time from which that lease was counted. */
  validUntilMs = 0
  validFromMs = 0
  /** `validUntilMs` minus a safety margin. */
  deadlineMs = 0
  /** The lock was released or lost. */
  private finished = false
  /** Set, for example, when another process may know the id, which must then not outlive its current holder. */
  private isHandoffDisabled = false
  /** When other processes started waiting, and the number of handoffs since then. */
  private contendedSinceMs = Number.POSITIVE_INFINITY
  private handoffCount = 0
  private priority: number
  // Copied from the `Grant`, which is not retained because a process may hold very many locks.
  /** The maximum duration of the granted lease. */
  private readonly leaseMs: number
  private readonly allowsHandoff: boolean
  private readonly spareTokensOnly: boolean
  private readonly wasUncontended: boolean

  constructor(
    { request, storedInfo, inDoubt }: SentRequest,
    grant: Grant,
    /** When this process received the grant. */
    readonly receivedAtMs: number,
    /** The grant arrived in a notification, which may be forged or cover only the claim window, and has not been renewed yet. */
    public isUnconfirmed = false,
  ) {
    this.request = request
    this.info = storedInfo
    this.inDoubt = inDoubt
    this.allowsHandoff = grant.allowsHandoff === true
    this.spareTokensOnly = grant.spareTokensOnly === true
    this.wasUncontended = grant.othersWait === false
    this.priority = request.priority
    this.firstToken = grant.fencingToken
    this.lastToken = grant.fencingToken

    // Never trust a longer lease than was requested, whatever the store replies.
    const { ttlMs, keepForMs = 0 } = request
    const exceedsTtl = grant.validUntilMs - receivedAtMs > ttlMs
    this.leaseMs = Math.max(ttlMs, exceedsTtl ? keepForMs : 0)
    this.setValid(Math.min(grant.validUntilMs, receivedAtMs + this.leaseMs), this.leaseMs)
  }

  get id(): string {
    return this.request.id
  }

  /** Whether a token larger than the store's may have been used. The release reports it. */
  get hasUnreportedToken(): boolean {
    return this.isRestored || this.lastToken !== this.firstToken
  }

  get isFinished(): boolean {
    return this.finished
  }

  finish(): void {
    this.finished = true
  }

  /** Records a token shared with other locks that are held as one. Later tokens must be larger. */
  raiseToken(fencingToken: number): void {
    this.lastToken = Math.max(this.lastToken, fencingToken)
  }

  /**
   * Applies a successful renewal. An older reply that arrives late changes nothing, because renewals never shorten a lease.
   *
   * @param missedMs returns how much time the clock may have missed since a given time. An older lease may merely appear longer
   */
  confirm(validUntilMs: number, leaseMs: number, missedMs: (sinceMs: number) => number = () => 0): void {
    const isVerification = leaseMs <= VERIFY_TTL_MS
    if (!isVerification) this.isUnconfirmed = false
    // A 1 ms renewal proves that the lease exists, but not how long it lasts.
    if (isVerification && validUntilMs < this.validUntilMs) return

    const renewedEndMs = validUntilMs - missedMs(validUntilMs - leaseMs)
    const currentEndMs = this.validUntilMs - missedMs(this.validFromMs)
    if (renewedEndMs > currentEndMs) this.setValid(validUntilMs, leaseMs)
  }

  /** Takes over the token and the mode from another record of the same grant, which `restore()` has made. */
  merge(other: SharedGrant): void {
    this.raiseToken(other.lastToken)
    this.disableHandoff()
    if (this.request.mode === 'exclusive' && other.request.mode === 'counted') this.downgrade()
  }

  /** Shortens the lease, because the lock was transferred to another process. */
  capValidity(untilMs: number, leaseMs: number): void {
    if (untilMs < this.validUntilMs) this.setValid(untilMs, leaseMs)
  }

  private setValid(untilMs: number, leaseMs: number): void {
    this.validUntilMs = untilMs
    // An unlimited lease has no end to count back from, so use the time of the grant.
    this.validFromMs = untilMs < Number.POSITIVE_INFINITY ? untilMs - leaseMs : this.receivedAtMs
    this.deadlineMs = deadlineMs(untilMs, leaseMs)
  }

  /** Turns a write lock into a read lock. Disables handoff, because readers in other processes now receive tokens too. */
  downgrade(): void {
    this.request = { ...this.request, mode: 'counted', permits: 1, limit: 0 }
    this.disableHandoff()
  }

  disableHandoff(): void {
    this.isHandoffDisabled = true
  }

  isTooOldForHandoff(nowMs: number): boolean {
    return nowMs - this.receivedAtMs > MAX_HANDOFF_AGE_MS
  }

  /**
   * Hands the lock off to the next local waiter and returns its token, or undefined if the lock must be released in the store.
   *
   * @param priority of the next waiter. Remote priorities are unknown, so under contention it must not be lower than the current holder's
   */
  handOff(nowMs: number, priority: number, contention: Contention, limits: HandoffLimits): number | undefined {
    if (!this.allowsHandoff || this.isHandoffDisabled || this.isTokenUnconfirmed || limits.maxCount === 0) return undefined
    if (this.isTooOldForHandoff(nowMs)) return undefined
    if (this.deadlineMs - nowMs < minStartingLeaseMs(this.request.ttlMs)) return undefined
    // `extend` may have made the lease longer than the next holder requested. After a crash, other processes would have to wait it out.
    if (this.validUntilMs - nowMs > this.leaseMs) return undefined
    if (this.mustYieldToRemoteWaiters(nowMs, priority, contention, limits)) return undefined

    const usesSpareTokens = this.request.mode === 'counted' || this.spareTokensOnly
    const token = usesSpareTokens ? this.takeReservedToken() : this.nextExclusiveToken(nowMs)
    if (token === undefined) return undefined
    this.lastToken = token
    this.priority = priority
    this.wasHandedOff = true
    return token
  }

  private mustYieldToRemoteWaiters(nowMs: number, priority: number, contention: Contention, limits: HandoffLimits): boolean {
    if (contention === 'none') {
      this.contendedSinceMs = Number.POSITIVE_INFINITY
      this.handoffCount = 0
      return false
    }

    // If unknown, assume contention. Claims with very short waits never get that information, and would keep the lock local forever.
    const assumedSinceMs = this.wasUncontended ? nowMs : this.receivedAtMs
    const sinceMs = contention === 'unknown' ? assumedSinceMs : contention
    this.contendedSinceMs = Math.min(this.contendedSinceMs, Math.max(sinceMs, this.receivedAtMs))

    const hasReachedLimit = this.handoffCount >= limits.maxCount || nowMs - this.contendedSinceMs >= limits.maxDurationMs
    if (priority < this.priority || hasReachedLimit) return true

    this.handoffCount += 1
    return false
  }

  /** The store may have lost this grant, so its tokens must stay below those of any later grant. See {@link Grant.allowsHandoff}. */
  private nextExclusiveToken(nowMs: number): number | undefined {
    const token = this.lastToken + 1
    const maxIncrease = Math.min(HANDOFF_TOKENS, (nowMs - this.receivedAtMs) * TOKENS_PER_MS)
    return token - this.firstToken <= maxIncrease ? token : undefined
  }

  private takeReservedToken(): number | undefined {
    this.tokenRange ??= new TokenRange(this.firstToken)
    const token = this.tokenRange.take()
    if (token === undefined || token <= this.lastToken) return undefined

    const newestGrantToken = this.tokenRange.last - SPARE_TOKENS
    this.isTokenUnconfirmed = this.lastToken < newestGrantToken
    return token
  }
}
