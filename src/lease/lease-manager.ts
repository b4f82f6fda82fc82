/**
 * Keeps the held locks of a locksmith: renews their leases, with one timer for all, and tells holders in time when a lock may be lost.
 *
 * ```text
 * held ──renewal failed or unanswered──▶ unknown ──the server says gone, or the deadline──▶ lost
 *   ◀──────────renewal succeeded────────────┘
 * ```
 */

import { releaseWithRetry } from '../store/release-with-retry.js'
import { type LockStore, StoreFailure } from '../store/store.js'
import { withTimeout } from '../util/async/timeout.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import { CompactingMap } from '../util/collections/compacting-map.js'
import { type Clock, missedMs } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'
import { renewalDueMs, retryDelayMs } from '../util/time/lease-timing.js'
import { isError } from '../util/time/native-timers.js'
import type { Lease, RenewalSupport } from './lease.js'
import type { RenewalWorkerClient } from './renewal-worker-client.js'

/** A pushed grant is confirmed after this time. Critical sections that are shorter need no request for it. */
const CONFIRM_AFTER_MS = 50

/** If the clock may have missed time since the request was sent, ask again after this time. */
const ASK_AGAIN_MS = 25

/** Near the end of `maxHoldMs`, a lease is renewed only if that adds more than this. */
const LEAST_GAIN_MS = 50

/** Leases that are due within this time of each other are renewed together. */
const TOGETHER_MS = 10

/** How many hints about unknown locks are remembered. */
const REMEMBERED = 1_000

export class LeaseManager {
  private readonly due: DeadlineTimer<Lease>
  private readonly byId = new CompactingMap<string, Lease>()
  /** Hints about locks that are not kept here yet: a lock may be taken away at the moment in which it is granted. */
  private readonly early = new BoundedMap<string, true>(REMEMBERED)
  private tickedAtMs: number
  /** Called whenever a lease is dropped. */
  private dropped: () => void = () => {}
  private readonly support: RenewalSupport

  constructor(
    private readonly store: LockStore,
    private readonly clock: Clock,
    /** The session of all its locks, except restored ones. */
    private readonly session = '',
    /** Renews leases that are late, because this thread is busy. */
    private readonly thread?: RenewalWorkerClient,
    /** For errors: how to keep locks while the event loop is blocked. */
    remedy = '',
  ) {
    this.support = { stallHint: remedy, applyWorkerReports: thread === undefined ? undefined : () => this.hear(thread) }
    this.tickedAtMs = clock.now()
    this.due = new DeadlineTimer(clock, () => this.tick(), true)
  }

  get leases(): Iterable<Lease> {
    return this.byId.values()
  }

  get isEmpty(): boolean {
    return this.byId.size === 0
  }

  has(id: string): boolean {
    return this.byId.has(id)
  }

  get(id: string): Lease | undefined {
    return this.byId.get(id)
  }

  isTracking(lease: Lease): boolean {
    return this.byId.get(lease.id) === lease
  }

  /** Begins to keep a lease. */
  track(lease: Lease): void {
    // The lock was passed on, and has come back to the same locksmith.
    const former = this.byId.get(lease.id)
    if (former !== undefined) this.untrack(former)
    this.byId.set(lease.id, lease)
    lease.renewalSupport = this.support
    this.thread?.track(lease)
    const mayBeOld = missedMs(this.clock, lease.sharedGrant.validFromMs) > 0
    this.schedule(lease, mayBeOld ? this.clock.now() : this.firstDueMs(lease))
    if (this.early.delete(lease.id)) this.verify(lease.id)
  }

  /** Stops keeping a lease. Does nothing if it is not kept. */
  untrack(lease: Lease): void {
    // Another claim may hold the lock under the same id by now.
    if (!this.isTracking(lease)) return
    this.byId.delete(lease.id)
    this.dropped()
    this.thread?.untrack(lease.id)
    // Leave the timer alone, even if this was the last lease. To cancel it, and to set it for the next lease, would take longer than all else here.
    this.due.remove(lease)
  }

  /** Leaves a lease to the process that will restore it. Renews it once more, so that it lasts as long as possible. */
  detach(lease: Lease): void {
    lease.detach()
    this.thread?.track(lease)
    if (!lease.willRenew && this.store.detectsProcessExit !== true) return
    const ttlMs = lease.renewalTtlMs()
    const tell = () => void this.renew(lease, ttlMs)
    // A renewal under way still says that the lock depends on this process. So tell the store after that.
    if (lease.pendingRenewal === undefined) tell()
    else void lease.pendingRenewal.then(tell)
  }

  /** Resolves when no such lease is kept any more, and after `limitMs` at the latest. */
  async waitUntilDrained(limitMs: number, which: (lease: Lease) => boolean): Promise<void> {
    const isGone = () => !this.byId.values().some(which)
    if (isGone()) return
    const ended = new Promise<void>((resolve) => {
      this.dropped = () => isGone() && resolve()
    })
    await withTimeout(limitMs, this.clock, ended, () => new Error('late')).catch(() => undefined)
    this.dropped = () => {}
  }

  /** Stops the timer and the thread. Resolves when the thread has ended. */
  close(): Promise<void> | undefined {
    this.due.close()
    return this.thread?.close()
  }

  /**
   * The connection was lost. Leases with a renewal under way become `unknown`, because its answer is lost too.
   *
   * @param all all leases become `unknown`: another server may answer next, and perhaps does not know them
   */
  markUnknown(error: Error, all: boolean): void {
    const failure = new StoreFailure('unreachable', error.message, error)
    for (const lease of this.byId.values()) if (all || lease.pendingRenewal !== undefined) lease.markUnknown(failure)
  }

  /** The server is back, or messages were missed: renews all leases that are `unknown`. */
  renewUnknown(): void {
    for (const lease of this.byId.values()) {
      if (lease.state === 'unknown') void this.renew(lease, lease.renewalTtlMs())
    }
  }

  /**
   * Follows a hint that the lock may have been taken away: asks the server. A renewal for 1 ms does not change a lease that still exists; one that is
   * `unknown` waits to be renewed anyway.
   */
  verify(id: string): void {
    const lease = this.byId.get(id)
    if (lease === undefined) this.early.set(id, true)
    else if (lease.pendingRenewal !== undefined) lease.needsVerification = true
    else this.verifyNow(lease)
  }

  private verifyNow(lease: Lease): void {
    void this.renew(lease, lease.state === 'unknown' ? lease.renewalTtlMs() : 1)
  }

  /** A renewal has succeeded. */
  confirm(lease: Lease, validUntilMs: number, leaseMs: number): void {
    lease.confirm(validUntilMs, leaseMs)
    if (!lease.isActive || !this.isTracking(lease)) return
    this.schedule(lease, this.nextDueMs(lease))
    this.thread?.track(lease)
  }

  /** Takes over what the other thread did while this one was busy: it may have renewed a lease, or found a lock lost. */
  private hear(thread: RenewalWorkerClient): void {
    for (const { id, renewed, problem } of thread.drainReports()) {
      const lease = this.byId.get(id)
      if (lease === undefined) continue
      if (renewed === undefined && problem === undefined) this.handleLost(lease)
      // By now another claim may hold the lock under the same id, and want a lease of a fixed length.
      if (!lease.isActive || !lease.willRenew || lease.isDetached) continue
      if (problem !== undefined) lease.setUnknown(new StoreFailure('unreachable', problem))
      if (renewed === undefined) continue
      this.confirm(lease, renewed.validUntilMs, renewed.leaseMs)
      if (lease.isActive) lease.emit('halocksmith:renewed', { tookMs: renewed.tookMs })
    }
  }

  /** The server does not have the lock any more. That is a loss for the claim that holds it now, which may be another one under the same id. */
  handleLost(lease: Lease): void {
    for (const one of new Set([lease, this.byId.get(lease.id) ?? lease])) {
      one.markLost('the server no longer has it')
      this.untrack(one)
    }
    const { sharedGrant: tenure, terms } = lease
    if (tenure.isFinished) return
    tenure.isFinished = true
    if (!tenure.inDoubt) return
    // The holder may never release a lost lock. So withdraw the claim here: an unanswered request that arrives now would lock the name for nobody.
    const untilMs = this.clock.now() + terms.ttlMs
    releaseWithRetry(this.store, this.clock, terms.name, lease.id, untilMs, { withdraw: true }).catch(() => undefined)
  }

  private firstDueMs(lease: Lease): number {
    const { ttlMs } = lease.terms
    if (lease.isProvisional) return Math.max(this.clock.now(), lease.provisionalSinceMs + Math.min(CONFIRM_AFTER_MS, ttlMs / 4))
    return lease.willRenew ? renewalDueMs(lease.deadlineMs, ttlMs) : lease.deadlineMs
  }

  private nextDueMs(lease: Lease): number {
    if (lease.mayHaveExpired) return this.clock.now() + ASK_AGAIN_MS
    if (lease.isProvisional) return this.firstDueMs(lease)
    const { deadlineMs, grantedAtMs } = lease
    const { ttlMs, maxHoldMs } = lease.terms
    const dueMs = renewalDueMs(deadlineMs, ttlMs)
    // `maxHoldMs` cuts the last renewal short. One more would be due at once, and add next to nothing.
    const leftMs = grantedAtMs + maxHoldMs - deadlineMs
    const extendable = lease.willRenew && leftMs > (dueMs > this.clock.now() ? LEAST_GAIN_MS : ttlMs / 3)
    return extendable ? dueMs : deadlineMs
  }

  private schedule(lease: Lease, dueMs: number): void {
    // A lock without an end may have been taken away too, and the message may be lost. So check it from time to time.
    const lookMs = lease.deadlineMs === Number.POSITIVE_INFINITY ? this.clock.now() + lease.terms.ttlMs / 2 : lease.deadlineMs
    this.due.set(lease, Math.min(dueMs, lookMs))
  }

  /** Renews all leases that are due. The loop ends, because each of them is due later then, or is dropped. */
  private tick(): void {
    const nowMs = this.clock.now()
    // The clock may have missed time, and only the server knows which leases have ended. So ask for all.
    if (missedMs(this.clock, this.tickedAtMs) > 0) for (const lease of this.byId.values()) this.due.set(lease, nowMs)
    this.tickedAtMs = nowMs
    for (let lease = this.due.first; lease !== undefined && lease.dueMs <= nowMs + TOGETHER_MS; lease = this.due.first) {
      if (lease.state === 'lost') {
        this.untrack(lease)
      } else if (lease.dueMs >= lease.deadlineMs) {
        // Nothing to renew: the lease is due because it ends, and that is handled at its exact time.
        break
      } else {
        this.due.set(lease, lease.deadlineMs)
        lease.registerFinalizer()
        void this.renew(lease, lease.renewalTtlMs())
      }
    }
  }

  private renew(lease: Lease, ttlMs: number): Promise<void> | undefined {
    if (!lease.isActive) return undefined
    lease.pendingRenewal ??= this.renewNow(lease, ttlMs).finally(() => {
      lease.pendingRenewal = undefined
      if (!lease.needsVerification) return
      lease.needsVerification = false
      this.verifyNow(lease)
    })
    return lease.pendingRenewal
  }

  private async renewNow(lease: Lease, ttlMs: number): Promise<void> {
    const askedAtMs = this.clock.now()
    try {
      const { holderUpdate: successor } = lease
      const life = this.store.detectsProcessExit === true ? [lease.getOwnerBinding(this.session)] : []
      const reply = await this.store.renew(lease.terms.name, lease.id, ttlMs, successor, lease.terms.minReplicas, ...life)
      if (reply.status === 'lost') {
        this.handleLost(lease)
      } else {
        if (lease.holderUpdate === successor) lease.holderUpdate = undefined
        this.confirm(lease, reply.validUntilMs, ttlMs)
        if (lease.state === 'lost') this.untrack(lease)
        // Tell only real renewals: asking for 1 ms is none, nor is confirming a lease of a fixed length.
        else if (ttlMs > 1 && lease.terms.autoExtend && lease.isActive) {
          lease.emit('halocksmith:renewed', { tookMs: this.clock.now() - askedAtMs })
        }
      }
    } catch (error) {
      this.failed(lease, isError(error) ? error : new StoreFailure('unreachable', String(error)))
    }
  }

  private failed(lease: Lease, error: Error): void {
    if (!lease.isActive) return
    lease.markUnknown(error)
    if (lease.state === 'lost') this.untrack(lease)
    else if (this.isTracking(lease)) this.schedule(lease, this.clock.now() + retryDelayMs(lease.deadlineMs - this.clock.now()))
  }
}
