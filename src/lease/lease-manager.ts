/**
 * Renews the leases of a locksmith's held locks, using one timer for all, and notifies holders in time when a lock may be lost.
 *
 * ```text
 * held ──renewal failed or timed out──▶ unknown ──not in the store, or deadline passed──▶ lost
 *   ◀──────────renewal succeeded───────────┘
 *
 *                        ┌──serialize()──▶ restorer   renewed one last time, and then no longer checked
 * belongs to: process ───┤
 *                        └──the holder of a request with an owner starts, or restore()──▶ owner   never renewed, but checked regularly
 * ```
 */

import { type RenewReply, StoreFailure, VERIFY_TTL_MS } from '../store/store.js'
import { withTimeout } from '../util/async/timeout.js'
import { BoundedMap } from '../util/collections/bounded-map.js'
import { type Clock, missedMs, type Timer } from '../util/time/clock.js'
import { DeadlineTimer } from '../util/time/deadline-timer.js'
import { renewalDueMs, retryDelayMs, safetyMarginMs } from '../util/time/lease-timing.js'
import { isError } from '../util/time/native-timers.js'
import type { Lease, RenewalSupport } from './lease.js'
import { LeasesById } from './leases-by-id.js'
import { LeasesByName } from './leases-by-name.js'
import type { RenewalWorkerClient } from './renewal-worker-client.js'
import type { SessionContext } from './session-context.js'

/** A lease that {@link Lease.needsConfirmation} is renewed after this time. Shorter critical sections save that request. */
const CONFIRM_AFTER_MS = 50

/** The delay before renewing again if the clock may have missed time since the request was sent. */
const RECHECK_MS = 25

/** Near the end of `maxHoldMs`, a lease is renewed only if that extends it by more than this. */
const MIN_GAIN_MS = 50

/** Leases that are due within this time of each other are renewed in one batch. */
const BATCH_MS = 10

/** From this number of leases on, a batch also includes leases that are due within a thirtieth of their duration. */
const MANY_LEASES = 10

/** A batch is not filled up with early renewals beyond this size, so that it does not block the event loop. */
const MAX_EARLY_RENEWALS = 500

const MAX_EARLY_NOTIFICATIONS = 1_000

/** Another process may have extended an owner's lock, so it is checked from this long before its deadline, until this little remains. */
const LAST_CHECKS_FROM_MS = 1_000
const LAST_CHECKS_UNTIL_MS = 100

type HeldReply = Extract<RenewReply, { status: 'held' }>

interface LeaseManagerOptions {
  /** Renews overdue leases while the event loop is blocked. */
  readonly worker?: RenewalWorkerClient | undefined
  readonly stallHint?: string | undefined
  /** Whether the owner of a lock has raised its token, by acquiring it together with further names. */
  readonly isRaisedByOwner?: (name: string, id: string) => Promise<boolean>
}

export class LeaseManager {
  private readonly clock: Clock
  private readonly worker: RenewalWorkerClient | undefined
  private readonly timer: DeadlineTimer<Lease>
  private readonly byId = new LeasesById()
  private readonly byName = new LeasesByName()
  /** Ids to verify as soon as they are tracked: a lock may be revoked at the moment it is granted. */
  private readonly earlyNotifications = new BoundedMap<string, true>(MAX_EARLY_NOTIFICATIONS)
  private readonly polled = new Set<Lease>()
  private pollTimer: Timer | undefined
  private tickedAtMs: number
  private onUntrack: () => void = () => {}
  private readonly support: RenewalSupport
  private readonly isRaisedByOwner: LeaseManagerOptions['isRaisedByOwner']

  constructor(
    private readonly context: SessionContext,
    { worker, stallHint = '', isRaisedByOwner }: LeaseManagerOptions = {},
  ) {
    this.clock = context.clock
    this.worker = worker
    this.isRaisedByOwner = isRaisedByOwner
    this.support = { stallHint, applyWorkerReports: worker === undefined ? undefined : () => this.applyWorkerReports(worker) }
    this.tickedAtMs = this.clock.now()
    this.timer = new DeadlineTimer(this.clock, () => this.tick(), true)
  }

  get leases(): Iterable<Lease> {
    return this.byId.values()
  }

  get isEmpty(): boolean {
    return this.byId.isEmpty
  }

  has(id: string): boolean {
    return this.byId.get(id) !== undefined
  }

  get(id: string): Lease | undefined {
    return this.byId.get(id)
  }

  isTracking(lease: Lease): boolean {
    return this.byId.has(lease)
  }

  /** Starts renewing a lease and watching its deadline. */
  track(lease: Lease): void {
    // A handoff replaces the previous lease, and so does restoring a lock that this locksmith has serialized. Other handles remain valid.
    // An owner's lock can even be restored before the request for it has learned of the grant.
    const previous = this.byId.get(lease.id)
    const isHandoff = !lease.sharedGrant.isRestored && !(previous?.belongsTo === 'owner' && previous.isActive)
    if (previous !== undefined && (previous.belongsTo === 'restorer' || isHandoff)) this.untrack(previous)
    this.byId.add(lease)
    this.byName.add(lease)
    lease.renewalSupport = this.support
    this.worker?.track(lease)
    const mayBeStale = missedMs(this.clock, lease.sharedGrant.validFromMs) > 0
    this.schedule(lease, mayBeStale ? this.clock.now() : this.firstDueMs(lease))
    // In memory, the update takes effect at once, so the holder starts without waiting for the reply.
    const updatesInfo = lease.sharedGrant.info === undefined && this.context.store.isSynchronous === true
    if (updatesInfo) lease.sharedGrant.info = lease.terms.info
    if (this.earlyNotifications.delete(lease.id) || updatesInfo) this.verify(lease.id)
  }

  /** Stops managing a lease. Does nothing if it is not tracked. */
  untrack(lease: Lease): void {
    // After a handoff, another lease may be tracked under the same id.
    if (!this.isTracking(lease)) return
    this.byId.delete(lease)
    this.byName.delete(lease)
    if (this.polled.size > 0 && this.polled.delete(lease) && this.polled.size === 0) this.stopPolling()
    this.onUntrack()
    if (!this.has(lease.id)) this.worker?.untrack(lease.id)
    // The timer stays armed, even for the last lease: canceling and re-arming it would cost more than everything else here.
    this.timer.remove(lease)
  }

  /** Leaves a lease to its owner, or to the process that will restore it. For that, it is renewed one last time. */
  detach(lease: Lease): void {
    lease.detach()
    // Nobody would learn of the loss of used quota, and a process can have very many such leases.
    if (lease.terms.limiter !== undefined) return this.untrack(lease)
    this.worker?.track(lease)
    if (lease.belongsTo === 'owner') return this.watch(lease)
    if (!lease.willRenew && this.context.store.detectsProcessExit !== true) return
    const ttlMs = lease.renewalTtlMs()
    const renewOnce = () => void this.renew(lease, ttlMs)
    // A renewal in flight still binds the lock to this process, so the last renewal must follow it.
    if (lease.pendingRenewal === undefined) renewOnce()
    else void lease.pendingRenewal.then(renewOnce)
  }

  /** Called when a lease was released. The other handles of its lock have lost it. */
  endOtherHandles({ id }: Lease): void {
    for (const other of this.byId.getAll(id)) {
      other.markLost('it was released through another handle')
      this.untrack(other)
    }
  }

  /**
   * Renews a lease that no caller has received yet, also if it has a fixed length. Returns a function that stops this, and resolves when
   * the lease has its full length again. Returns undefined if the lease is renewed anyway.
   */
  renewUntilStart(lease: Lease): (() => Promise<unknown>) | undefined {
    const { autoExtend, maxHoldMs, ttlMs } = lease.terms
    if (autoExtend && maxHoldMs === Number.POSITIVE_INFINITY) return undefined
    let isStopped = false
    let timer: Timer | undefined
    let restarting: Promise<unknown> = Promise.resolve()
    const schedule = () => {
      if (isStopped || !lease.isActive || !this.isTracking(lease)) return
      const delayMs = lease.state === 'held' ? Math.min(ttlMs, lease.remainingMs) / 3 : retryDelayMs(lease.remainingMs)
      timer = this.clock.after(delayMs, () => (restarting = this.restart(lease, 0).then(schedule)))
    }
    schedule()
    return () => {
      isStopped = true
      timer?.cancel()
      return restarting.then(() => this.clock.now() - lease.grantedAtMs > safetyMarginMs(ttlMs) && this.restart(lease, 0))
    }
  }

  /** Resolves when no tracked lease matches the filter, or after `timeoutMs`. */
  async waitUntilDrained(timeoutMs: number, filter: (lease: Lease) => boolean): Promise<void> {
    const isDrained = () => !this.byId.values().some(filter)
    if (isDrained()) return
    const drained = new Promise<void>((resolve) => {
      this.onUntrack = () => isDrained() && resolve()
    })
    await withTimeout(timeoutMs, this.clock, drained, () => new Error('timed out')).catch(() => undefined)
    this.onUntrack = () => {}
  }

  /** Stops the timer and the worker. Resolves when the worker has exited. */
  close(): Promise<void> | undefined {
    this.timer.close()
    this.stopPolling()
    return this.worker?.close()
  }

  /**
   * Called when the connection was lost. Leases with a renewal in flight become `unknown`, because the reply is lost too.
   *
   * @param all mark every lease `unknown`, because a failover may follow and the new server may not have them
   */
  markUnknown(error: Error, all: boolean): void {
    const failure = new StoreFailure('unreachable', error.message, error)
    for (const lease of this.byId.values()) if (all || lease.pendingRenewal !== undefined) lease.markUnknown(failure)
  }

  /** Verifies all leases, because the store may have lost data, or a notification of a forced release may have been missed. */
  verifyAll(): void {
    // A detached lock belongs to another process, and only its last renewal may have to be repeated.
    this.verifyEach(this.byId.values().filter((lease) => lease.belongsTo !== 'restorer' || lease.state === 'unknown'))
  }

  /** Verifies the leases that conflict with a new one, so that their holders learn of a loss first. */
  verifyConflicting(lease: Lease): void {
    const conflicting = this.byName.getConflicting(lease)?.filter(({ belongsTo }) => belongsTo !== 'restorer')
    if (conflicting === undefined) return
    const checks = conflicting.map((other) => Promise.resolve(other.pendingRenewal).then(() => this.verifyNow(other)))
    lease.conflictCheck = Promise.all(checks).then(() => (lease.conflictCheck = undefined))
  }

  /** Verifies a lease regularly. A store notifies only the session that acquired a lock, and only of a forced release. */
  watch(lease: Lease): void {
    if (!this.isTracking(lease)) return
    this.polled.add(lease)
    this.pollTimer ??= this.clock.after(this.context.store.checkEveryMs, () => this.poll())
    if (lease.belongsTo !== 'owner') return
    // An owner's lock is never renewed, and its handle is often dropped.
    lease.registerFinalizer()
    if (lease.pendingRenewal === undefined && lease.state === 'held') this.schedule(lease, this.nextDueMs(lease))
  }

  private poll(): void {
    this.pollTimer = this.clock.after(this.context.store.checkEveryMs, () => this.poll())
    for (const lease of this.polled) lease.registerFinalizer()
    this.verifyEach([...this.polled].filter(({ belongsTo }) => belongsTo !== 'restorer'))
  }

  /** One request serves all handles of a lock. */
  private verifyEach(leases: readonly Lease[]): void {
    for (const id of new Set(leases.map((lease) => lease.id))) this.verify(id)
  }

  /**
   * Gives a lease that no caller has received yet its full length, or first awaits its `conflictCheck`. Resolves to whether it is held.
   *
   * @param extraMs how long the reply is expected to take. The store keeps the lock that much longer, so that a slow process can start too
   */
  async restart(lease: Lease, extraMs: number): Promise<boolean> {
    if (lease.conflictCheck !== undefined) return lease.conflictCheck.then(() => lease.isActive)
    while (lease.pendingRenewal !== undefined) await lease.pendingRenewal
    if (!this.isTracking(lease)) return false
    const { ttlMs } = lease.terms
    // Nothing relies on the lease yet, so the deadline may pass. The reply shows whether the store has kept the lock.
    this.timer.remove(lease)
    lease.grantedAtMs = this.clock.now() + extraMs
    await this.renew(lease, ttlMs + extraMs)
    if (lease.state !== 'held') return false
    lease.sharedGrant.isTokenUnconfirmed = false
    lease.grantedAtMs = this.clock.now()
    if (extraMs > 0) lease.sharedGrant.capValidity(lease.grantedAtMs + ttlMs, ttlMs)
    this.schedule(lease, this.nextDueMs(lease))
    return true
  }

  /** Checks with the store whether a lock has been revoked. An `unknown` lease gets a full renewal, which it needs anyway. */
  verify(id: string): void {
    const lease = this.byId.get(id)
    if (lease === undefined) this.earlyNotifications.set(id, true)
    else if (lease.pendingRenewal !== undefined) lease.needsVerification = true
    else void this.verifyNow(lease)
  }

  private verifyNow(lease: Lease): Promise<void> | undefined {
    return this.renew(lease, lease.state === 'unknown' ? lease.renewalTtlMs() : VERIFY_TTL_MS)
  }

  /** Applies a successful renewal and schedules the next one. */
  confirm(lease: Lease, validUntilMs: number, leaseMs: number): void {
    if (lease.belongsTo !== 'owner') return this.confirmOne(lease, validUntilMs, leaseMs)
    for (const handle of new Set([lease, ...this.byId.getAll(lease.id)])) this.confirmOne(handle, validUntilMs, leaseMs)
  }

  /** Applies a verification of an owner's lock, which tells how long any process has extended it. */
  confirmStored(lease: Lease, { validUntilMs, storedUntilMs = validUntilMs }: HeldReply, sentAtMs: number): void {
    this.confirm(lease, storedUntilMs, Math.max(VERIFY_TTL_MS, storedUntilMs - sentAtMs))
  }

  private confirmOne(lease: Lease, validUntilMs: number, leaseMs: number): void {
    // The store counts a lease from when it applies the request, which may be much later than the request.
    lease.confirm(Math.min(validUntilMs, lease.grantedAtMs + lease.terms.maxHoldMs), leaseMs)
    if (!lease.isActive || !this.isTracking(lease)) return
    this.schedule(lease, this.nextDueMs(lease))
    this.worker?.track(lease)
  }

  /** Applies the renewal results queued by the worker thread, which may have renewed a lease or found it lost. */
  private applyWorkerReports(worker: RenewalWorkerClient): void {
    for (const { id, renewed, problem } of worker.drainReports()) {
      const lease = this.byId.get(id)
      if (lease === undefined) continue
      if (renewed === undefined && problem === undefined) this.handleLost(lease)
      // After a handoff, the id may belong to a claim with a fixed-length lease.
      if (!lease.isActive || !lease.willRenew || lease.belongsTo !== 'process') continue
      if (problem !== undefined) lease.setUnknown(new StoreFailure('unreachable', problem))
      if (renewed === undefined) continue
      this.confirm(lease, renewed.validUntilMs, renewed.leaseMs)
      if (lease.isActive) lease.emit('halocksmith:renewed', { tookMs: renewed.tookMs })
    }
  }

  /** Accepts a larger token for an owner's lock if the owner has raised it. Returns undefined if there is nothing to check. */
  checkRaisedToken(lease: Lease, reply: RenewReply): Promise<void> | undefined {
    const { fencingToken = 0 } = reply.status === 'held' ? reply : {}
    if (lease.belongsTo !== 'owner' || fencingToken <= lease.sharedGrant.lastToken) return undefined
    return this.isRaisedByOwner?.(lease.terms.name, lease.id).then(
      (isRaised) => void (isRaised && lease.sharedGrant.raiseToken(fencingToken)),
    )
  }

  /**
   * Returns whether a renewal found the grant, and handles the loss if not. A token that this process has never had belongs to another
   * grant: a late request has obtained it after the lock was lost, and other processes may have held the lock in between.
   */
  checkRenewal(lease: Lease, reply: RenewReply, sentToken = 0): reply is HeldReply {
    if (reply.status === 'held') {
      if (lease.belongsTo === 'restorer' || (reply.fencingToken ?? 0) <= Math.max(lease.sharedGrant.lastToken, sentToken)) return true
      lease.sharedGrant.inDoubt = true
    }
    this.handleLost(lease)
    return false
  }

  /** The store no longer has the lock. The loss also applies to the current holder, which after a handoff is another lease with this id. */
  handleLost(lease: Lease): void {
    const { owner } = lease.terms
    const reason =
      owner === undefined
        ? 'the store no longer has it'
        : `the store no longer has it. Another step of the owner ${JSON.stringify(owner)} may have released it`
    for (const affected of new Set([lease, ...this.byId.getAll(lease.id)])) {
      affected.markLost(reason)
      this.untrack(affected)
    }
    // The holder may never release a lost lock, so cancel the id here: a late in-doubt request would create a lock without an owner.
    if (!lease.sharedGrant.isFinished) this.context.releaser.finishGrant(lease, this.clock.now() + lease.terms.ttlMs)
  }

  private stopPolling(): void {
    this.pollTimer?.cancel()
    this.pollTimer = undefined
  }

  private firstDueMs(lease: Lease): number {
    const { ttlMs } = lease.terms
    const sinceMs = lease.sharedGrant.isUnconfirmed ? lease.sharedGrant.receivedAtMs : lease.grantedAtMs
    if (lease.needsConfirmation) return Math.max(this.clock.now(), sinceMs + Math.min(CONFIRM_AFTER_MS, ttlMs / 4))
    return lease.willRenew ? renewalDueMs(lease.deadlineMs, ttlMs) : lease.deadlineMs
  }

  private nextDueMs(lease: Lease): number {
    if (lease.mayHaveExpired) return this.clock.now() + RECHECK_MS
    if (lease.needsConfirmation) return this.firstDueMs(lease)
    const { deadlineMs, grantedAtMs } = lease
    if (lease.belongsTo === 'owner') {
      const halfMs = (deadlineMs - this.clock.now()) / 2
      return halfMs < LAST_CHECKS_UNTIL_MS / 2 ? deadlineMs : deadlineMs - Math.min(halfMs, LAST_CHECKS_FROM_MS)
    }
    const { ttlMs, maxHoldMs } = lease.terms
    const dueMs = renewalDueMs(deadlineMs, ttlMs)
    // `maxHoldMs` truncates the last renewal. Another one would be due immediately and gain almost nothing.
    const gainMs = grantedAtMs + maxHoldMs - deadlineMs
    const extendable = lease.willRenew && gainMs > (dueMs > this.clock.now() ? MIN_GAIN_MS : ttlMs / 3)
    return extendable ? dueMs : deadlineMs
  }

  private schedule(lease: Lease, dueMs: number): void {
    // `tick()` could never remove a lease that is not tracked.
    if (!this.isTracking(lease)) return
    // A lock without expiry can be revoked too, and the notification can be lost, so verify it periodically.
    const latestDueMs = lease.deadlineMs === Number.POSITIVE_INFINITY ? this.clock.now() + lease.terms.ttlMs / 2 : lease.deadlineMs
    this.timer.set(lease, Math.min(dueMs, latestDueMs))
  }

  /** Renews all due leases. The loop terminates because each one is rescheduled or removed. */
  private tick(): void {
    const nowMs = this.clock.now()
    // If the clock may have missed time, only the store knows which leases have expired, so renew all of them.
    if (missedMs(this.clock, this.tickedAtMs) > 0) for (const lease of this.byId.values()) this.timer.set(lease, nowMs)
    this.tickedAtMs = nowMs
    let earlyRenewalsLeft = this.timer.size < MANY_LEASES ? 0 : MAX_EARLY_RENEWALS
    for (let lease = this.timer.first; lease !== undefined; lease = this.timer.first) {
      if (lease.dueMs > nowMs + BATCH_MS && (earlyRenewalsLeft-- <= 0 || !canRenewEarly(lease, nowMs))) break
      if (lease.state === 'lost') {
        this.untrack(lease)
      } else if (lease.dueMs >= lease.deadlineMs) {
        // The lease is due for expiry, not for renewal, and expiry is handled at its exact time.
        break
      } else {
        this.timer.set(lease, lease.deadlineMs)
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
      void this.verifyNow(lease)
    })
    return lease.pendingRenewal
  }

  private async renewNow(lease: Lease, ttlMs: number): Promise<void> {
    const sentAtMs = this.clock.now()
    try {
      const { store, session } = this.context
      const { holderUpdate } = lease
      const binding = store.detectsProcessExit === true ? [lease.getSessionBinding(session)] : []
      const reply = await store.renew(lease.terms.name, lease.id, ttlMs, holderUpdate, lease.terms.minReplicas, ...binding)
      const checking = this.checkRaisedToken(lease, reply)
      if (checking !== undefined) await checking
      if (!this.checkRenewal(lease, reply)) return
      if (lease.belongsTo === 'owner' && ttlMs === VERIFY_TTL_MS) this.confirmStored(lease, reply, sentAtMs)
      if (lease.holderUpdate === holderUpdate) lease.holderUpdate = undefined
      this.onRenewed(lease, reply.validUntilMs, ttlMs, sentAtMs)
    } catch (error) {
      this.onRenewalFailure(lease, isError(error) ? error : new StoreFailure('unreachable', String(error)))
    }
  }

  private onRenewed(lease: Lease, validUntilMs: number, ttlMs: number, sentAtMs: number): void {
    if (lease.isActive) lease.sharedGrant.info = lease.terms.info
    this.confirm(lease, lease.terms.autoExtend ? validUntilMs : Math.min(validUntilMs, sentAtMs + ttlMs), ttlMs)
    if (lease.state === 'lost') this.untrack(lease)
    // Publish only real renewals: not a 1 ms verification, and not the confirmation of a fixed-length lease.
    else if (ttlMs > VERIFY_TTL_MS && lease.terms.autoExtend && lease.isActive) {
      lease.emit('halocksmith:renewed', { tookMs: this.clock.now() - sentAtMs })
    }
  }

  private onRenewalFailure(lease: Lease, error: Error): void {
    if (!lease.isActive) return
    if (lease.belongsTo === 'owner') for (const handle of this.byId.getAll(lease.id)) handle.markUnknown(error)
    lease.markUnknown(error)
    if (lease.state === 'lost') this.untrack(lease)
    else this.schedule(lease, this.clock.now() + retryDelayMs(lease.deadlineMs - this.clock.now()))
  }
}

/** Only regular renewals are sent early. Retries and confirmations keep their delays. */
function canRenewEarly(lease: Lease, nowMs: number): boolean {
  return lease.dueMs <= nowMs + lease.terms.ttlMs / 30 && lease.state === 'held' && !lease.needsConfirmation && lease.belongsTo !== 'owner'
}
