/** What a successful acquire returns: the part of a lock that callers use. The lease behind it does the work. */

import { isLockError, LockOptionError, LockUnavailableError, REDACTED } from '../errors.js'
import type { Lease, LeaseState } from '../lease/lease.js'
import type { LeaseManager } from '../lease/lease-manager.js'
import type { SharedGrant } from '../lease/shared-grant.js'
import { checkTtlMs } from '../options/acquire.js'
import { releaseWithRetry } from '../store/release-with-retry.js'
import { type CachedResult, type LockStore, OptionFailure, StoreFailure } from '../store/store.js'
import { type Clock, missedMs } from '../util/time/clock.js'
import { createDowngradeConflictError, createNotHeldError, describeError } from './held-lock-errors.js'
import { buildReleaseOptions } from './release-options.js'
import { serializeLock } from './serialization.js'
import { GUARDED, type GuardTarget, prepareGuardTarget, waitForWriterCommit, waitUntilUnguarded } from './transaction-guard.js'

/** What came of a release. */
export interface ReleaseOutcome {
  /** Whether the lock was held until now. */
  released: boolean
  /** Why `released` is false. `lost`: the lock had been lost before, or may have been. Absent if `released` is true. */
  reason?: 'lost' | 'already released'
}

/** A lock that is held, until it is released or lost. With `await using` it is released at the end of the block. */
export interface HeldLock extends AsyncDisposable {
  /** The lock's name. Of a lock on several names: all of them, joined by `, `. */
  readonly name: string
  /** The lock's name, or its names in the order in which they were acquired. */
  readonly names: readonly string[]
  /**
   * A number that is larger than that of every earlier holder of the name. Send it along with what you write, and let the storage refuse
   * smaller ones. Holders at the same time (of a semaphore's permits, or readers) each have their own: those of one locksmith grow, those
   * of different locksmiths are in no order.
   */
  readonly fencingToken: number
  /**
   * Aborts with a {@link LockLostError} when the lock is lost, and at the latest when its lease may end: unless the server lost its data, that
   * is before anybody else can hold it. Not aborted by a release.
   */
  readonly signal: AbortSignal
  /**
   * `held`; `unknown`: the lock is still yours for `remainingMs`, but a renewal failed, or this machine may have been paused; `lost`; or
   * `released`. Checks the clocks, so it is also right after the process was paused or the machine slept.
   */
  readonly state: LeaseState
  /** How long the lock is certainly still yours without another renewal, in ms. 0 if it was released or lost, or may have been lost. */
  readonly remainingMs: number
  /**
   * Checks that the lock is still held, by the clocks as well. Call it right before something that must not happen without the lock.
   *
   * @throws LockLostError the lock was lost or released. Or it may have been lost while this machine was paused: then the server is asked, and
   * if it still has the lock, `state` becomes `held` again
   */
  assertHeld(): void
  /**
   * Makes the lease last `ttlMs` from now, in ms. Default: the `ttlMs` that the lock was acquired with. Never shortens the lease, and never
   * makes it last beyond `maxHoldMs`.
   *
   * @throws LockLostError the lock was lost or released; it is not acquired again
   * @throws LockUnavailableError the server did not answer; the lock is still held for `remainingMs`
   */
  extend(ttlMs?: number): Promise<void>
  /**
   * Makes the writer of a read-write lock a reader. Nobody else can write in between, and waiting readers may enter. Does nothing to a reader.
   *
   * @throws LockLostError the lock was lost or released
   * @throws LockUnavailableError the server did not answer, or a transaction that called `guard()` stayed open for 5 seconds: you still
   * have the lock, as a writer or as a reader
   * @throws LockConflictError somebody uses the name as a semaphore
   * @throws LockOptionError the lock is a semaphore, or is on several independent servers
   */
  downgrade(): Promise<void>
  /**
   * Releases the lock, so that the next waiter gets it. Does not throw if the lock was lost: the outcome says so. If the server can't be
   * reached, it tries for 5 seconds, resolves with the reason `lost`, and goes on trying in the background until the lease has ended.
   *
   * @throws LockUnavailableError the server refused; the lock ends with its lease
   */
  release(): Promise<ReleaseOutcome>
  /**
   * Returns a text with which another process can take over the lock, see {@link Locksmith.restore}. The lock is renewed once more, so that
   * `ttlMs` is left for that. From then on, neither the end of this section or block nor `close()` releases it, but `release()` still does.
   * Keep the text secret: whoever has it can use the lock.
   *
   * @throws LockLostError the lock was lost or released
   */
  serialize(): string
}

/** A held lock, as the code that runs sections sees it. */
export interface ManagedLock extends HeldLock {
  /** Called when the section or block has ended, or the locksmith is closed: releases the lock, unless `serialize()` has passed it on. */
  releaseUnlessDetached(): Promise<ReleaseOutcome>
}

/** How long a caller waits for a release if the server does not answer. */
const RELEASE_PATIENCE_MS = 5_000

/** What held locks of one locksmith share. */
export interface LockServices {
  /** Where the locks are. */
  readonly store: LockStore
  /** The clock by which leases end. */
  readonly clock: Clock
  /** Renews them. */
  readonly leaseManager: LeaseManager
  /** Hands the lock off to the next claim of this process. False: there is none that may have it, and the lock goes back to the server. */
  handOff(name: string, tenure: SharedGrant, nowMs: number): boolean
  /** The locks whose release is under way: `close()` waits for them. */
  readonly pendingReleases: { add(lock: SingleHeldLock): unknown; delete(lock: SingleHeldLock): unknown }
}

/** A lock on one name. */
export class SingleHeldLock implements ManagedLock {
  // Private, so that printing a lock does not show the client's password.
  readonly #lease: Lease
  readonly #holding: LockServices
  private releasing: Promise<ReleaseOutcome> | undefined
  private lostReleased = false
  private toTell: CachedResult | undefined
  /** No caller ever got this lock, so `minHoldMs` does not apply. */
  private unused = false
  /** The server did not answer the release, so it is not known whether the lock was held until then. */
  isReleaseUnconfirmed = false
  /** How often `guard()` was called with this lock. */
  guardCount = 0

  constructor(lease: Lease, holding: LockServices) {
    this.#lease = lease
    this.#holding = holding
  }

  get name(): string {
    return this.#lease.terms.name
  }

  get names(): readonly string[] {
    return [this.#lease.terms.name]
  }

  get fencingToken(): number {
    return this.#lease.effectiveToken
  }

  get signal(): AbortSignal {
    return this.#lease.signal
  }

  get state(): LeaseState {
    return this.#lease.state
  }

  get remainingMs(): number {
    return this.#lease.remainingMs
  }

  assertHeld(): void {
    if (this.#lease.remainingMs === 0) throw this.#lease.lossError ?? createNotHeldError(this.name, this.state)
  }

  async extend(ttlMs: number = this.#lease.terms.ttlMs): Promise<void> {
    checkTtlMs(ttlMs)
    this.assertNotLost()
    const { name, minReplicas } = this.#lease.terms
    const leaseMs = this.#lease.clampToMaxHold(ttlMs)
    try {
      const reply = await this.#holding.store.renew(name, this.#lease.id, leaseMs, undefined, minReplicas)
      if (reply.status === 'lost') this.#holding.leaseManager.handleLost(this.#lease)
      else this.#holding.leaseManager.confirm(this.#lease, reply.validUntilMs, leaseMs)
    } catch (error) {
      this.assertNotLost()
      throw new LockUnavailableError(`the lock ${JSON.stringify(name)} could not be extended: ${describeError(error)}`, {
        key: name,
        cause: error,
      })
    }
    this.assertHeld()
  }

  async downgrade(): Promise<void> {
    this.assertNotLost()
    const { sharedGrant: tenure, terms } = this.#lease
    const { name } = terms
    if (tenure.request.mode === 'counted') {
      if (tenure.request.limit === 0) return
      throw new LockOptionError(
        'downgrade',
        tenure.request.limit,
        'is for the writer of a read-write lock, and this is a semaphore with a limit',
      )
    }
    const { store, clock } = this.#holding
    if (store.downgrade === undefined) throw new LockOptionError('store', REDACTED, 'must have downgrade(): without it, a writer stays one')
    try {
      if (store.guardRow !== undefined) await waitForWriterCommit(store.guardRow(name), clock)
      const reply = await store.downgrade(name, this.#lease.id, tenure.lastToken)
      if (reply.status === 'conflict') throw createDowngradeConflictError(name, reply.limit)
      if (reply.status === 'lost') this.#holding.leaseManager.handleLost(this.#lease)
      else tenure.downgrade()
    } catch (error) {
      if (isLockError(error)) throw error
      this.assertNotLost()
      if (error instanceof OptionFailure) throw new LockOptionError(error.option, error.value, error.reason)
      throw new LockUnavailableError(`the lock ${JSON.stringify(name)} could not be downgraded: ${describeError(error)}`, {
        key: name,
        cause: error,
      })
    }
    this.assertNotLost()
  }

  release(): Promise<ReleaseOutcome> {
    // Calls that come while a release is under way get its answer.
    if (this.releasing !== undefined) return this.releasing
    const { clock, handOff: handOver } = this.#holding
    // Read the clocks only once: handing off a lock inside a process takes little longer than that.
    const nowMs = clock.now()
    const state = this.#lease.stateAt(nowMs)
    if (state === 'released') return Promise.resolve({ released: false, reason: 'already released' })
    // Only the server knows whether a lock that was passed on is still held.
    if (state === 'lost' && !this.#lease.isDetached) return this.releaseLost()
    const isCertain = state === 'held' && this.missedMs === 0
    const { terms, sharedGrant: tenure } = this.#lease
    if (isCertain && this.keepMs === 0 && this.toTell === undefined && handOver(terms.name, tenure, nowMs)) {
      this.giveUp()
      return Promise.resolve(this.outcome(true, 'released'))
    }
    this.releasing = this.releaseHeld(nowMs)
    return this.releasing
  }

  async releaseUnlessDetached(): Promise<ReleaseOutcome> {
    const lease = this.#lease
    if (!lease.isDetached || lease.state === 'released') return this.release()
    await lease.pendingRenewal
    this.#holding.leaseManager.untrack(lease)
    if (lease.isActive) lease.emit('halocksmith:dropped', {})
    return { released: false, reason: 'already released' }
  }

  /** Whether it is a mutex, or the writer of a read-write lock. */
  get isExclusive(): boolean {
    return this.#lease.sharedGrant.request.mode === 'exclusive'
  }

  /** The id of the claim that holds it. The server may know the lock by another id: see {@link LeaseTerms}. */
  get claimId(): string {
    return String(this.#lease.terms.claimId)
  }

  /** Aborts the lock's signal, which tells the holder to stop. The lock is kept until it is released. */
  requestStop(reason: string, cause: unknown): void {
    this.#lease.requestStop(reason, cause)
  }

  /** Releases the lock, and tells the other callers of `once` the outcome. They are not told if the lock was released or lost before. */
  releaseWithResult(outcome: CachedResult): Promise<ReleaseOutcome> {
    this.toTell = outcome
    return this.release()
  }

  /** Called when it is held together with other locks: all of them have this token. */
  raiseToken(fencingToken: number): void {
    this.#lease.raiseToken(fencingToken)
  }

  /** Releases a lock that no caller got. */
  releaseUnused(): Promise<ReleaseOutcome> {
    this.unused = true
    return this.release()
  }

  serialize(): string {
    this.assertHeld()
    const { terms, sharedGrant: tenure, id, effectiveToken: usedToken, grantedAtMs } = this.#lease
    // From now on somebody else may use this id too, so no other claim may hold the lock under it.
    tenure.disableHandoff()
    this.#holding.leaseManager.detach(this.#lease)
    return serializeLock(terms, id, usedToken, this.#holding.clock.now() - grantedAtMs)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.releaseUnlessDetached()
  }

  /** @throws LockLostError the lock was lost or released; and the errors of {@link prepareGuardTarget} */
  [GUARDED](): GuardTarget | undefined {
    this.assertNotLost()
    this.guardCount += 1
    return prepareGuardTarget(this.#lease, this.#holding.store)
  }

  /** See {@link waitUntilUnguarded}. */
  waitUntilUnguarded(shouldWait: () => boolean): Promise<boolean> {
    const { store, clock } = this.#holding
    return waitUntilUnguarded(store.guardRow?.(this.name), clock, shouldWait)
  }

  /** How much of `minHoldMs` is left: nobody else may have the name for so long. */
  private get keepMs(): number {
    const { minHoldMs } = this.#lease.terms
    return minHoldMs === 0 || this.unused ? 0 : Math.max(0, Math.ceil(this.#lease.grantedAtMs + minHoldMs - this.#holding.clock.now()))
  }

  /** How much time the clock may have missed since the server last confirmed the lease. */
  private get missedMs(): number {
    return missedMs(this.#holding.clock, this.#lease.sharedGrant.validFromMs)
  }

  /** Stops renewing the lease, and ignores its end. */
  private giveUp(): void {
    this.#holding.leaseManager.untrack(this.#lease)
    this.#lease.markReleased()
  }

  private releaseHeld(nowMs: number): Promise<ReleaseOutcome> {
    const lease = this.#lease
    const { keepMs } = this
    const { store, clock } = this.#holding
    const { terms, sharedGrant: tenure } = lease
    const { name } = terms
    const { id } = tenure
    this.giveUp()
    this.#holding.pendingReleases.add(this)
    tenure.isFinished = true
    const options = buildReleaseOptions(keepMs, tenure, this.toTell)
    const endMs = lease.isDetached ? Number.POSITIVE_INFINITY : lease.deadlineMs
    const releasing = releaseWithRetry(store, clock, name, id, Math.min(endMs, nowMs + RELEASE_PATIENCE_MS), options, true)
    this.refuseLateRequest(lease.deadlineMs)
    return releasing.then(
      ({ status, isInDoubt: uncertain }) => {
        this.releaseEnded()
        if (status === 'unanswered') inBackground(releaseWithRetry(store, clock, name, id, lease.deadlineMs, options))
        // Absent, although the lock was certainly ours until now: an earlier attempt released it, and its reply was lost.
        return this.outcome(
          status === 'released' || (status === 'absent' && uncertain && clock.now() + this.missedMs < lease.deadlineMs),
          status,
        )
      },
      (error) => {
        this.releaseEnded()
        // Other data is in the lock's place, so the lock is gone.
        if (error instanceof StoreFailure && error.kind === 'conflict') return this.outcome(false, 'absent')
        lease.emit('halocksmith:dropped', {})
        const message = `the lock ${JSON.stringify(name)} could not be released, it ends with its lease: ${describeError(error)}`
        throw new LockUnavailableError(message, { key: name, cause: error })
      },
    )
  }

  /**
   * A request of this claim that was never answered may still reach the server, which must then refuse it. A withdrawal leaves a mark for that, but
   * only if it finds no lock. So the release is a withdrawal too, and this is the second. Either may have to be repeated, and so come last.
   */
  private refuseLateRequest(untilMs: number): void {
    const { store, clock } = this.#holding
    const { terms, sharedGrant: tenure } = this.#lease
    if (tenure.inDoubt) inBackground(releaseWithRetry(store, clock, terms.name, tenure.id, untilMs, { withdraw: true }))
  }

  private releaseEnded(): void {
    this.releasing = undefined
    this.#holding.pendingReleases.delete(this)
  }

  private outcome(released: boolean, status: string): ReleaseOutcome {
    const lease = this.#lease
    lease.emit('halocksmith:released', { released })
    if (released) return { released }
    this.isReleaseUnconfirmed = status === 'unanswered'
    lease.markLostOnRelease(status === 'absent' ? 'the server no longer had it at its release' : 'the server did not answer at its release')
    return { released, reason: 'lost' }
  }

  /** The server may keep the lease for the rest of its safety margin. Releases it there, so that others need not wait; nor does the caller. */
  private releaseLost(): Promise<ReleaseOutcome> {
    const { store, clock, leaseManager: keeper } = this.#holding
    const { terms, sharedGrant: tenure } = this.#lease
    keeper.untrack(this.#lease)
    if (!this.lostReleased) {
      this.lostReleased = true
      tenure.isFinished = true
      const untilMs = clock.now() + RELEASE_PATIENCE_MS
      inBackground(releaseWithRetry(store, clock, terms.name, tenure.id, untilMs, buildReleaseOptions(0, tenure)))
      this.refuseLateRequest(untilMs)
    }
    return Promise.resolve({ released: false, reason: 'lost' })
  }

  /** Does not throw if the lock may have been lost: then the server has to say. */
  private assertNotLost(): void {
    const { state } = this.#lease
    if (state === 'lost' || state === 'released') throw this.#lease.lossError ?? createNotHeldError(this.name, this.state)
  }
}

/** Nobody waits for the task. If it fails, the lease ends by itself. */
function inBackground(task: Promise<unknown>): void {
  task.catch(() => undefined)
}
