/** The state of one held lock. Time turns into loss here, and nowhere else: see `checkDeadline`. */

import { LockLostError } from '../errors.js'
import { hasSubscribers, type LockEvents, publish } from '../events.js'
import type { HolderUpdate, OwnerBinding } from '../store/store.js'
import { type AsyncContext, captureContext, runInContext, tieContextTo } from '../util/async/context.js'
import type { ClaimId } from '../util/claim-id.js'
import type { HeapEntry } from '../util/collections/deadline-heap.js'
import { type Clock, missedMs } from '../util/time/clock.js'
import { AbortController } from '../util/time/native-timers.js'
import type { SharedGrant } from './shared-grant.js'
import { describeStall } from './stall-diagnosis.js'

/** `unknown`: a renewal failed, or this machine may have been paused. The lock is still ours for `remainingMs`, which may be 0. */
export type LeaseState = 'held' | 'unknown' | 'lost' | 'released'

/** What the claim asked for, as far as it matters while the lock is held. */
export interface LeaseTerms {
  readonly name: string
  /** The claim's own id, for events. The server knows the lock by the id of its tenure, which may be that of an earlier claim. */
  readonly claimId: string | ClaimId
  /** The text about the claimant that `query` shows. */
  readonly info: string
  readonly ttlMs: number
  readonly autoExtend: boolean
  /** Renewals never make the lease last longer than this after the grant. Infinity: no limit. */
  readonly maxHoldMs: number
  /** Nobody else gets the name sooner than this after the grant, even if the lock is released before. */
  readonly minHoldMs: number
  /** How many replicas must have each renewal. Absent or 0: replicas are not asked. */
  readonly minReplicas?: number | undefined
  /** Whether a function runs under the lock, as with `using`. */
  readonly isSection?: boolean | undefined
}

/** What the keeper adds to a lease. */
export interface RenewalSupport {
  /** Reads the reports of the renewing thread. Undefined: there is none. */
  readonly applyWorkerReports: (() => void) | undefined
  /** For errors: how to keep locks while the event loop is blocked. Empty: that is not possible. */
  readonly stallHint: string
}

type LeaseEvent = `halocksmith:${'held' | 'unknown' | 'lost' | 'released' | 'renewed' | 'dropped'}`

/** If less than this part of the lease is left when a lock is handed off, it is renewed soon. */
const NEARLY_WHOLE = 0.9

export class Lease implements HeapEntry {
  dueMs = 0
  heapIndex = -1
  /** The renewal that is under way. */
  pendingRenewal: Promise<void> | undefined
  /** While a renewal was under way, a hint came that the lock was taken away. The renewal's answer may be older than that. */
  needsVerification = false
  renewalSupport: RenewalSupport | undefined
  /**
   * The object that the caller has, and how to watch whether it is collected. Watching costs time, so it begins at the first renewal. Until then this
   * reference keeps the object.
   */
  private handle: object | undefined
  private watch: ((handle: object) => void) | undefined
  /** The common token of several locks that are held as one. */
  private largerToken: number | undefined
  /** The holder that the server should show, if it does not know it yet. */
  holderUpdate: HolderUpdate | undefined
  /** Until a renewal succeeds, the lease may be shorter than was asked for. */
  private readonly provisional: boolean
  private current: LeaseState = 'held'
  private confirmed = false
  private controller: AbortController | undefined
  private loss: LockLostError | undefined
  /** The reason why the holder was told to stop. */
  private notice: LockLostError | undefined
  /** `serialize()` has passed the lock on. This process does not know any more how it ends. */
  isDetached = false
  private renewalsLeft: number

  constructor(
    readonly terms: LeaseTerms,
    readonly sharedGrant: SharedGrant,
    readonly fencingToken: number,
    private readonly clock: Clock,
    readonly grantedAtMs = clock.now(),
    /** The async context of the acquire. All events about the lock are published in it. */
    private context: AsyncContext = captureContext(),
  ) {
    const { ttlMs, autoExtend, info } = terms
    const handedOn = fencingToken !== sharedGrant.firstToken
    const isWhole = sharedGrant.validUntilMs - this.grantedAtMs >= ttlMs * NEARLY_WHOLE
    this.provisional = sharedGrant.isProvisional || (handedOn && !(autoExtend && isWhole))
    if (handedOn || info !== sharedGrant.info) this.holderUpdate = { fencingToken, info }
    this.renewalsLeft = autoExtend ? Number.POSITIVE_INFINITY : 0
  }

  /** Whether it is renewed before it ends. */
  get willRenew(): boolean {
    return this.renewalsLeft > 0
  }

  /** Allows one more renewal, so that a whole lease is left to the process that restores the lock. */
  detach(): void {
    this.isDetached = true
    this.renewalsLeft = Math.min(1, this.renewalsLeft)
    const { ttlMs } = this.terms
    this.sharedGrant.capValidity(this.clock.now() + ttlMs, ttlMs)
  }

  /** For a store that notices when a process ends: on which one the lock depends. */
  getOwnerBinding(session: string): OwnerBinding {
    if (this.isDetached) return { session: undefined }
    return { session, keepForMs: this.willRenew ? this.clampToMaxHold(Number.POSITIVE_INFINITY) : undefined }
  }

  /** The id by which the server knows the lock. */
  get id(): string {
    return this.sharedGrant.id
  }

  /** From this moment on, the lock may be somebody else's. */
  get deadlineMs(): number {
    return this.sharedGrant.deadlineMs
  }

  /** The fencing token that the holder sends along with its writes: its own, or the common one of several locks. */
  get effectiveToken(): number {
    return this.largerToken ?? this.fencingToken
  }

  get state(): LeaseState {
    return this.stateAt(this.clock.now())
  }

  /** @param nowMs the clock's time at this moment */
  stateAt(nowMs: number): LeaseState {
    this.checkDeadline(nowMs)
    return this.current
  }

  /** Made at its first use, because most locks are released without one. */
  get signal(): AbortSignal {
    this.checkDeadline()
    this.controller ??= new AbortController()
    const reason = this.notice ?? this.loss
    if (reason !== undefined && !this.controller.signal.aborted) this.controller.abort(reason)
    return this.controller.signal
  }

  get remainingMs(): number {
    const nowMs = this.clock.now()
    this.checkDeadline(nowMs)
    return this.isActive ? Math.max(0, this.deadlineMs - this.latestMs(nowMs)) : 0
  }

  /** Whether the lease may have ended, because the clock may have missed time since the server was last asked. */
  get mayHaveExpired(): boolean {
    return this.isDoubtfulAt(this.clock.now())
  }

  private isDoubtfulAt(nowMs: number): boolean {
    return this.isActive && this.latestMs(nowMs) >= this.deadlineMs
  }

  private latestMs(nowMs: number): number {
    return nowMs + missedMs(this.clock, this.sharedGrant.validFromMs)
  }

  /** Why the lock was lost, if it was. */
  get lossError(): LockLostError | undefined {
    this.checkDeadline()
    return this.loss
  }

  get isActive(): boolean {
    return this.current === 'held' || this.current === 'unknown'
  }

  /** Whether no renewal has succeeded yet, and the server may keep the lock for a shorter time than was asked for, such as a claim window. */
  get isProvisional(): boolean {
    return this.provisional && !this.confirmed
  }

  /** Since when the lease is provisional. */
  get provisionalSinceMs(): number {
    return this.sharedGrant.isProvisional ? this.sharedGrant.receivedAtMs : this.grantedAtMs
  }

  /** Calls `watch` with the handle at the first renewal. */
  deferFinalizer(handle: object, watch: (handle: object) => void): void {
    this.handle = handle
    this.watch = watch
  }

  /** The lock is held for long. From now on its handle can be collected. */
  registerFinalizer(): void {
    if (this.handle === undefined) return
    this.watch?.(this.handle)
    // The async context may refer to the lock. If this object kept the context, neither would ever be collected.
    this.context = tieContextTo(this.handle, this.context)
    this.handle = undefined
    this.watch = undefined
  }

  /** How long a lease the next renewal should ask for. 1 ms only asks whether the lock is still held, because a renewal never shortens a lease. */
  renewalTtlMs(): number {
    const { ttlMs } = this.terms
    if (this.sharedGrant.validUntilMs === Number.POSITIVE_INFINITY) return 1
    if (this.willRenew) return this.clampToMaxHold(ttlMs)
    // This does not make the lease longer either, but the answer says how long it lasts.
    if (this.mayHaveExpired) return Math.max(1, Math.floor(this.sharedGrant.validUntilMs - this.clock.now()))
    return this.isProvisional ? Math.max(1, Math.floor(ttlMs - (this.clock.now() - this.grantedAtMs))) : 1
  }

  /** Cuts a lease to what `maxHoldMs` still allows. At least 1 ms, which does not change the present lease. */
  clampToMaxHold(leaseMs: number): number {
    return Math.max(1, Math.floor(Math.min(leaseMs, this.grantedAtMs + this.terms.maxHoldMs - this.clock.now())))
  }

  /**
   * Sets the common token of several locks. The server learns of it at the next renewal or at the release. If this process dies before, the
   * name stays locked until the lease ends, and by then the server's clock has passed that token.
   */
  raiseToken(fencingToken: number): void {
    if (fencingToken <= this.effectiveToken) return
    this.largerToken = fencingToken
    this.sharedGrant.raiseToken(fencingToken)
    this.holderUpdate = { fencingToken, info: this.terms.info }
  }

  /**
   * The server has confirmed the lease. Answers may arrive in another order: an older one changes nothing, because renewals never shorten a
   * lease.
   */
  confirm(validUntilMs: number, leaseMs: number): void {
    this.sharedGrant.confirm(validUntilMs, leaseMs, (sinceMs) => missedMs(this.clock, sinceMs))
    if (!this.isActive) return
    if (leaseMs > 1) {
      this.confirmed = true
      this.renewalsLeft -= 1
    }
    if (this.current === 'unknown' && !this.mayHaveExpired) {
      this.current = 'held'
      this.emit('halocksmith:held', {})
    }
  }

  /** A renewal failed or was not answered. */
  markUnknown(error: Error): void {
    this.checkDeadline()
    this.setUnknown(error)
  }

  /** The same without checking the deadline. */
  setUnknown(error: Error): void {
    if (this.current !== 'held') return
    this.current = 'unknown'
    this.emit('halocksmith:unknown', { error })
  }

  /** Aborts the signal, although the lock is still ours: it will be given away soon. */
  requestStop(reason: string, cause: unknown): void {
    if (!this.isActive) return
    const { name } = this.terms
    const what = this.isDetached ? 'was passed on, and is not watched here any more' : 'is about to be released'
    this.notice = new LockLostError(`the lock ${JSON.stringify(name)} ${what}: ${reason}`, { key: name, cause })
    runInContext(this.context, () => this.controller?.abort(this.notice))
  }

  /** The lock is not ours any more. Aborts the signal. */
  markLost(reason: string, cause?: unknown): void {
    if (this.current === 'lost' || this.current === 'released') return
    this.setLost(reason, cause)
  }

  /** The holder releases the lock. From now on, the end of the lease is no loss. */
  markReleased(): void {
    this.current = 'released'
  }

  /** The release found that the lock had been lost while it was held. */
  markLostOnRelease(reason: string): void {
    if (this.current !== 'lost') this.setLost(reason)
  }

  /** Turns time into loss. Called at each look at the lock, because no timer can fire while the process is stopped or the event loop is blocked. */
  private checkDeadline(nowMs = this.clock.now()): void {
    this.renewalSupport?.applyWorkerReports?.()
    if (!this.isDoubtfulAt(nowMs)) return
    if (nowMs < this.deadlineMs) return this.setUnknown(new Error('this machine may have been paused: its wall clock went on'))
    if (this.isDetached) return this.setLost('it was passed on by serialize(), and only who restored it can know whether it is still held')
    const cause = this.current === 'unknown' ? ', and no renewal got through' : this.whyNotRenewed(nowMs)
    this.setLost(`its lease of ${this.terms.ttlMs} ms has ended${cause}`)
  }

  private whyNotRenewed(nowMs: number): string {
    const { grantedAtMs, deadlineMs, renewalSupport: support } = this
    const { ttlMs, maxHoldMs } = this.terms
    const isAtItsEnd = !this.willRenew || deadlineMs + ttlMs / 3 >= grantedAtMs + maxHoldMs
    if (isAtItsEnd || support === undefined) return ''
    const ended = { dueMs: Math.min(this.dueMs, deadlineMs), grantedAtMs, ttlMs, stallHint: support.stallHint }
    return describeStall(ended, nowMs, this.clock)
  }

  private setLost(reason: string, cause?: unknown): void {
    this.current = 'lost'
    const { name } = this.terms
    this.loss = new LockLostError(`the lock ${JSON.stringify(name)} was lost: ${reason}`, { key: name, cause })
    runInContext(this.context, () => this.controller?.abort(this.loss))
    // Another process has the lock, and tells its loss. Most such locks have been released by then.
    if (this.isDetached) this.emit('halocksmith:dropped', {})
    else this.emit('halocksmith:lost', { error: this.loss })
  }

  /** Publishes an event about the lock. */
  emit<K extends LeaseEvent>(event: K, more: Omit<LockEvents[K], 'name' | 'id' | 'fencingToken'>): void {
    if (!hasSubscribers(event)) return
    const { name, claimId } = this.terms
    const message = { name, id: String(claimId), fencingToken: this.fencingToken, ...more } as LockEvents[K]
    runInContext(this.context, () => publish(event, message))
  }
}
