/** The state of one held lock. Time turns into loss here, and nowhere else: see `checkDeadline`. */

import { LockLostError } from '../errors.js'
import { isObserved, type LockEvents, publish } from '../events.js'
import type { Life, Successor } from '../store/store.js'
import type { ClaimId } from '../util/claim-id.js'
import { type Clock, missedMs } from '../util/clock.js'
import { type Context, contextNow, keptBy, within } from '../util/context.js'
import type { HeapEntry } from '../util/deadline-heap.js'
import { AbortController } from '../util/node.js'
import { whatKeptItBusy } from './standstill.js'
import type { Tenure } from './tenure.js'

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
export interface Support {
  /** Reads the reports of the renewing thread. Undefined: there is none. */
  readonly hear: (() => void) | undefined
  /** For errors: how to keep locks while the event loop is blocked. Empty: that is not possible. */
  readonly remedy: string
}

type LeaseEvent = `halocksmith:${'held' | 'unknown' | 'lost' | 'released' | 'renewed' | 'dropped'}`

/** If less than this part of the lease is left when a lock is handed off, it is renewed soon. */
const NEARLY_WHOLE = 0.9

export class Lease implements HeapEntry {
  dueMs = 0
  heapIndex = -1
  /** The renewal that is under way. */
  renewing: Promise<void> | undefined
  /** While a renewal was under way, a hint came that the lock was taken away. The renewal's answer may be older than that. */
  hinted = false
  support: Support | undefined
  /**
   * The object that the caller has, and how to watch whether it is collected. Watching costs time, so it begins at the first renewal. Until then this
   * reference keeps the object.
   */
  private handle: object | undefined
  private watch: ((handle: object) => void) | undefined
  /** The common token of several locks that are held as one. */
  private largerToken: number | undefined
  /** The holder that the server should show, if it does not know it yet. */
  successor: Successor | undefined
  /** Until a renewal succeeds, the lease may be shorter than was asked for. */
  private readonly provisional: boolean
  private current: LeaseState = 'held'
  private confirmed = false
  private controller: AbortController | undefined
  private loss: LockLostError | undefined
  /** The reason why the holder was told to stop. */
  private notice: LockLostError | undefined
  /** `serialize()` has passed the lock on. This process does not know any more how it ends. */
  isPassedOn = false
  private renewalsLeft: number

  constructor(
    readonly terms: LeaseTerms,
    readonly tenure: Tenure,
    readonly fencingToken: number,
    private readonly clock: Clock,
    readonly grantedAtMs = clock.now(),
    /** The async context of the acquire. All events about the lock are published in it. */
    private context: Context = contextNow(),
  ) {
    const { ttlMs, autoExtend, info } = terms
    const handedOn = fencingToken !== tenure.firstToken
    const isWhole = tenure.validUntilMs - this.grantedAtMs >= ttlMs * NEARLY_WHOLE
    this.provisional = tenure.isProvisional || (handedOn && !(autoExtend && isWhole))
    if (handedOn || info !== tenure.info) this.successor = { fencingToken, info }
    this.renewalsLeft = autoExtend ? Number.POSITIVE_INFINITY : 0
  }

  /** Whether it is renewed before it ends. */
  get isExtended(): boolean {
    return this.renewalsLeft > 0
  }

  /** Allows one more renewal, so that a whole lease is left to the process that restores the lock. */
  passOn(): void {
    this.isPassedOn = true
    this.renewalsLeft = Math.min(1, this.renewalsLeft)
    const { ttlMs } = this.terms
    this.tenure.endBy(this.clock.now() + ttlMs, ttlMs)
  }

  /** For a store that notices when a process ends: on which one the lock depends. */
  lifeOf(session: string): Life {
    if (this.isPassedOn) return { session: undefined }
    return { session, keepForMs: this.isExtended ? this.withinHoldMs(Number.POSITIVE_INFINITY) : undefined }
  }

  /** The id by which the server knows the lock. */
  get id(): string {
    return this.tenure.id
  }

  /** From this moment on, the lock may be somebody else's. */
  get deadlineMs(): number {
    return this.tenure.deadlineMs
  }

  /** The fencing token that the holder sends along with its writes: its own, or the common one of several locks. */
  get usedToken(): number {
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
  get isDoubtful(): boolean {
    return this.isDoubtfulAt(this.clock.now())
  }

  private isDoubtfulAt(nowMs: number): boolean {
    return this.isActive && this.latestMs(nowMs) >= this.deadlineMs
  }

  private latestMs(nowMs: number): number {
    return nowMs + missedMs(this.clock, this.tenure.reckonedAtMs)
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
    return this.tenure.isProvisional ? this.tenure.startedAtMs : this.grantedAtMs
  }

  /** Calls `watch` with the handle at the first renewal. */
  watchLater(handle: object, watch: (handle: object) => void): void {
    this.handle = handle
    this.watch = watch
  }

  /** The lock is held for long. From now on its handle can be collected. */
  watchNow(): void {
    if (this.handle === undefined) return
    this.watch?.(this.handle)
    // The async context may refer to the lock. If this object kept the context, neither would ever be collected.
    this.context = keptBy(this.handle, this.context)
    this.handle = undefined
    this.watch = undefined
  }

  /** How long a lease the next renewal should ask for. 1 ms only asks whether the lock is still held, because a renewal never shortens a lease. */
  renewalTtlMs(): number {
    const { ttlMs } = this.terms
    if (this.tenure.validUntilMs === Number.POSITIVE_INFINITY) return 1
    if (this.isExtended) return this.withinHoldMs(ttlMs)
    // This does not make the lease longer either, but the answer says how long it lasts.
    if (this.isDoubtful) return Math.max(1, Math.floor(this.tenure.validUntilMs - this.clock.now()))
    return this.isProvisional ? Math.max(1, Math.floor(ttlMs - (this.clock.now() - this.grantedAtMs))) : 1
  }

  /** Cuts a lease to what `maxHoldMs` still allows. At least 1 ms, which does not change the present lease. */
  withinHoldMs(leaseMs: number): number {
    return Math.max(1, Math.floor(Math.min(leaseMs, this.grantedAtMs + this.terms.maxHoldMs - this.clock.now())))
  }

  /**
   * Sets the common token of several locks. The server learns of it at the next renewal or at the release. If this process dies before, the
   * name stays locked until the lease ends, and by then the server's clock has passed that token.
   */
  useToken(fencingToken: number): void {
    if (fencingToken <= this.usedToken) return
    this.largerToken = fencingToken
    this.tenure.exceed(fencingToken)
    this.successor = { fencingToken, info: this.terms.info }
  }

  /**
   * The server has confirmed the lease. Answers may arrive in another order: an older one changes nothing, because renewals never shorten a
   * lease.
   */
  confirm(validUntilMs: number, leaseMs: number): void {
    this.tenure.confirm(validUntilMs, leaseMs, (sinceMs) => missedMs(this.clock, sinceMs))
    if (!this.isActive) return
    if (leaseMs > 1) {
      this.confirmed = true
      this.renewalsLeft -= 1
    }
    if (this.current === 'unknown' && !this.isDoubtful) {
      this.current = 'held'
      this.tell('halocksmith:held', {})
    }
  }

  /** A renewal failed or was not answered. */
  doubt(error: Error): void {
    this.checkDeadline()
    this.setUnknown(error)
  }

  /** The same without checking the deadline. */
  setUnknown(error: Error): void {
    if (this.current !== 'held') return
    this.current = 'unknown'
    this.tell('halocksmith:unknown', { error })
  }

  /** Aborts the signal, although the lock is still ours: it will be given away soon. */
  giveNotice(reason: string, cause: unknown): void {
    if (!this.isActive) return
    const { name } = this.terms
    const what = this.isPassedOn ? 'was passed on, and is not watched here any more' : 'is about to be released'
    this.notice = new LockLostError(`the lock ${JSON.stringify(name)} ${what}: ${reason}`, { key: name, cause })
    within(this.context, () => this.controller?.abort(this.notice))
  }

  /** The lock is not ours any more. Aborts the signal. */
  lose(reason: string, cause?: unknown): void {
    if (this.current === 'lost' || this.current === 'released') return
    this.setLost(reason, cause)
  }

  /** The holder releases the lock. From now on, the end of the lease is no loss. */
  markReleased(): void {
    this.current = 'released'
  }

  /** The release found that the lock had been lost while it was held. */
  foundLost(reason: string): void {
    if (this.current !== 'lost') this.setLost(reason)
  }

  /** Turns time into loss. Called at each look at the lock, because no timer can fire while the process is stopped or the event loop is blocked. */
  private checkDeadline(nowMs = this.clock.now()): void {
    this.support?.hear?.()
    if (!this.isDoubtfulAt(nowMs)) return
    if (nowMs < this.deadlineMs) return this.setUnknown(new Error('this machine may have been paused: its wall clock went on'))
    if (this.isPassedOn) return this.setLost('it was passed on by serialize(), and only who restored it can know whether it is still held')
    const cause = this.current === 'unknown' ? ', and no renewal got through' : this.whyNotRenewed(nowMs)
    this.setLost(`its lease of ${this.terms.ttlMs} ms has ended${cause}`)
  }

  private whyNotRenewed(nowMs: number): string {
    const { grantedAtMs, deadlineMs, support } = this
    const { ttlMs, maxHoldMs } = this.terms
    const isAtItsEnd = !this.isExtended || deadlineMs + ttlMs / 3 >= grantedAtMs + maxHoldMs
    if (isAtItsEnd || support === undefined) return ''
    const ended = { dueMs: Math.min(this.dueMs, deadlineMs), grantedAtMs, ttlMs, remedy: support.remedy }
    return whatKeptItBusy(ended, nowMs, this.clock)
  }

  private setLost(reason: string, cause?: unknown): void {
    this.current = 'lost'
    const { name } = this.terms
    this.loss = new LockLostError(`the lock ${JSON.stringify(name)} was lost: ${reason}`, { key: name, cause })
    within(this.context, () => this.controller?.abort(this.loss))
    // Another process has the lock, and tells its loss. Most such locks have been released by then.
    if (this.isPassedOn) this.tell('halocksmith:dropped', {})
    else this.tell('halocksmith:lost', { error: this.loss })
  }

  /** Publishes an event about the lock. */
  tell<K extends LeaseEvent>(event: K, more: Omit<LockEvents[K], 'name' | 'id' | 'fencingToken'>): void {
    if (!isObserved(event)) return
    const { name, claimId } = this.terms
    const message = { name, id: String(claimId), fencingToken: this.fencingToken, ...more } as LockEvents[K]
    within(this.context, () => publish(event, message))
  }
}
