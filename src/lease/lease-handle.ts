/** One caller's view of a lease: its signal, token and terms, and how its hold has ended. Each `restore()` of a lock adds a handle. */

import { LockLostError } from '../errors.js'
import { type AsyncContext, captureContext, runInContext, tieContextTo } from '../util/async/context.js'
import type { Clock, Timer } from '../util/time/clock.js'
import { deadlineMs } from '../util/time/lease-timing.js'
import { AbortController } from '../util/time/native-timers.js'
import { type HoldEvent, type HoldEventFields, publishHoldEvent } from './claim-events.js'
import {
  type Custodian,
  createLostError,
  describeMaxHold,
  type Lease,
  type LeaseGrant,
  type LeaseObserver,
  type LeaseState,
  type LeaseTerms,
} from './lease.js'

/** Who has ended the hold. `close()` releases the locks that their holders have not. */
export type ReleaseOrigin = 'holder' | 'close'

const STOP_DESCRIPTIONS: Record<Custodian, string> = {
  process: 'is about to be released',
  restorer: 'was transferred by serialize() and is no longer monitored here',
  owner: 'stays with its owner and is no longer monitored here',
}

export class LeaseHandle implements LeaseObserver {
  prev: LeaseObserver | undefined
  next: LeaseObserver | undefined
  readonly isRestored: boolean
  /** The token in events. */
  readonly grantedToken: number
  /** The token that the holder sends with its writes: the granted one, or the shared token of several locks. */
  fencingToken: number
  /** Whether `serialize()` has been called. */
  isSerialized = false
  private context: AsyncContext
  private maxHoldTimer: Timer | undefined
  /** Undefined while the handle has the state of its lease. */
  private finalState: 'lost' | 'released' | undefined
  /** Undefined until the first release. `unconfirmed`: the store did not reply to it. */
  private outcome: ReleaseOrigin | 'unconfirmed' | undefined
  private controller: AbortController | undefined
  private loss: LockLostError | undefined
  /** The abort reason set by `requestStop`. */
  private stopReason: LockLostError | undefined

  constructor(
    readonly lease: Lease,
    readonly terms: LeaseTerms,
    { sharedGrant, fencingToken, context = captureContext() }: LeaseGrant,
  ) {
    this.isRestored = sharedGrant.isRestored
    this.grantedToken = fencingToken
    this.fencingToken = fencingToken
    this.context = context
    lease.handles.add(this)
  }

  get state(): LeaseState {
    return this.toOwnState(this.lease.state)
  }

  stateAt(nowMs: number): LeaseState {
    return this.toOwnState(this.lease.stateAt(nowMs))
  }

  /** The lease is read first, because that can end this handle. */
  private toOwnState(leaseState: LeaseState): LeaseState {
    return this.finalState ?? leaseState
  }

  /** Whether the handle has neither ended nor been removed from its lease. Does not check the deadline. */
  get isActive(): boolean {
    return this.lease.handles.has(this)
  }

  get remainingMs(): number {
    return this.finalState === undefined ? this.lease.remainingMs : 0
  }

  /** See {@link Lease.canStart}. */
  get canStart(): boolean {
    return this.finalState === undefined && this.lease.canStart(this.terms.ttlMs)
  }

  /** Created lazily, because most holders never read it. */
  get signal(): AbortSignal {
    this.lease.checkDeadline()
    this.controller ??= new AbortController()
    const reason = this.stopReason ?? this.loss
    if (reason !== undefined && !this.controller.signal.aborted) this.controller.abort(reason)
    return this.controller.signal
  }

  /** Whether `signal` has been read. */
  get hasSignal(): boolean {
    return this.controller !== undefined
  }

  get lossError(): LockLostError | undefined {
    this.lease.checkDeadline()
    return this.loss
  }

  get isRevoked(): boolean {
    return this.outcome === 'close' && this.finalState === 'released'
  }

  /** Unlike the state, this also changes after a loss. */
  get wasReleased(): boolean {
    return this.outcome !== undefined
  }

  get isReleaseUnconfirmed(): boolean {
    return this.outcome === 'unconfirmed'
  }

  /** The async context may reference the caller's `lock` object. If this handle retained the context, neither would ever be collected. */
  tieContextTo(lock: object): void {
    this.context = tieContextTo(lock, this.context)
  }

  /** Aborts the signal while the lock is still held, because it is about to be released. */
  requestStop(reason: string, cause: unknown): void {
    if (this.finalState !== undefined) return
    const { name } = this.terms
    const status = STOP_DESCRIPTIONS[this.lease.belongsTo]
    this.stopReason = new LockLostError(`Lock ${JSON.stringify(name)} ${status}: ${reason}`, { key: name, cause })
    this.abort(this.stopReason)
  }

  /** Called before a newer handle gives the lease its terms. This one still ends with its own `maxHoldMs`. */
  keepMaxHold(clock: Clock): void {
    const { name, maxHoldMs, ttlMs } = this.terms
    if (maxHoldMs === Number.POSITIVE_INFINITY) return
    this.maxHoldTimer ??= clock.after(deadlineMs(this.lease.grantedAtMs + maxHoldMs, ttlMs) - clock.now(), () => {
      this.setLost(createLostError(name, describeMaxHold(maxHoldMs)))
      this.announceLoss(this.lease.handles.first === undefined)
    })
  }

  /** The lease no longer notifies this handle. */
  remove(): void {
    this.maxHoldTimer?.cancel()
    if (this.isActive) this.lease.handles.remove(this)
  }

  /** Ends the lease for all handles. Returns whether this is the first release through this one. */
  markReleased(origin: ReleaseOrigin = 'holder'): boolean {
    // Only the store knows whether a transferred lock is still held.
    if (this.finalState === undefined || this.lease.belongsTo !== 'process') this.finalState = 'released'
    const isFirst = this.outcome === undefined
    this.outcome ??= origin
    this.remove()
    this.lease.markReleased()
    return isFirst
  }

  /** Records the store's reply to the release. */
  finishRelease(status: 'released' | 'absent' | 'unanswered'): { released: boolean; reason?: 'lost' } {
    const released = status === 'released'
    this.emit('halocksmith:released', { released })
    if (released) return { released }
    if (status === 'unanswered') this.outcome = 'unconfirmed'
    if (this.finalState !== 'lost') {
      const reason = status === 'absent' ? 'the store no longer had it at release' : 'the store did not respond to the release'
      this.setLost(createLostError(this.terms.name, reason))
      this.announceLoss(this.lease.reportsLoss)
    }
    return { released, reason: 'lost' }
  }

  setLost(error: LockLostError): void {
    this.finalState = 'lost'
    this.loss = error
    this.remove()
  }

  announceLoss(isReported: boolean): void {
    const error = this.loss as LockLostError
    this.abort(error)
    if (isReported && !this.isSerialized) this.emit('halocksmith:lost', { error })
    else this.emit('halocksmith:dropped', {})
  }

  emit<K extends HoldEvent>(event: K, fields: HoldEventFields<K>): void {
    publishHoldEvent(this.terms, this.grantedToken, this.context, event, fields)
  }

  private abort(reason: LockLostError): void {
    const { controller } = this
    if (controller !== undefined) runInContext(this.context, () => controller.abort(reason))
  }
}

/** Returns the handles of a lease that have not ended, the newest first. */
export function getHandles({ handles }: Lease): LeaseHandle[] {
  return ([...handles] as LeaseHandle[]).reverse()
}
