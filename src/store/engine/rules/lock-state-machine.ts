/**
 * The lock semantics of all stores but Redis. The Lua scripts implement the same rules in Redis.
 *
 * Every claim requests permits. A *holder* has them until its lease expires. *Waiters* are in one queue, ordered by priority and then by
 * ticket. There are no timers: each operation receives the current time, removes expired entries ({@link LockStateMachine.expire}), does its
 * work, and grants the lock to the next waiters ({@link LockStateMachine.grantWaiters}).
 *
 * Claims may use different limits, for example while a new limit is being deployed. A claim is granted when its permits plus those of all
 * holders are within its own limit, so the permits in use never exceed the largest limit.
 *
 * The operations mutate plain data (`lock-state.ts`), which the store persists in its own way.
 */

import type { PoolRequest } from '../../pools.js'
import {
  type CachedResult,
  type ClaimReply,
  type ClaimRequest,
  type DowngradeReply,
  type Grant,
  type HolderUpdate,
  type OwnerBinding,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type ReplaceReply,
  type ReplaceRequest,
  SPARE_TOKENS,
  StoreFailure,
  type StoreSnapshot,
  VERIFY_TTL_MS,
} from '../../store.js'
import { getLeaseEnd, type LeaseEnd } from './lease-end.js'
import {
  type ClaimParams,
  type Connections,
  getMaxHandoffToken,
  type HolderEntry,
  NEVER_MS,
  type SharedState,
  toClaimParams,
  type WaiterEntry,
} from './lock-state.js'
import { moveToPool, refundFromPool, splitPools } from './pool-rules.js'

/** How long the last token is retained after a lock's last use, so that the next token is greater. */
const TOKEN_RETENTION_MS = 3_600_000

/** How long an id is rejected if it was canceled before its request arrived. */
const TOMBSTONE_TTL_MS = 30_000

/** Ends a cached result at once. The current time would not: another process may know only an earlier bound of it. */
const EXPIRED_MS = 0

/** A waiter's request counts as recent for this fraction of the claim window. */
const RECENT_REQUEST_FRACTION = 1 / 20

/** A lag of the store's time below this, and below a tenth of a lease, is not added to it, so that it normally does not exceed `ttlMs`. */
export const CLOCK_LAG_TOLERANCE_MS = 100

/** The services that a store provides to the state machine. Times are milliseconds on the store's clock. */
export interface RulesContext {
  readonly claimWindowMs: number
  readonly waiterTtlMs: number
  /** Converts a time to integer microseconds since the epoch, from which fencing tokens and tickets are derived. */
  toEpochUs(nowMs: number): number
  isListening(id: string): boolean
  /** Whether the claim's process is the one that runs this operation. Absent: false. */
  isLocal?(id: string): boolean
  /** Notifies the claim's session of its grant. All notifications are delivered after the current operation. */
  notifyGranted(id: string, grant: Grant): void
  /** Notifies the claim's session that it should check the claim's state. */
  notifyChanged(id: string): void
  /** Notifies the waiter's session that the waiter is no longer alone in the queue. */
  notifyOthersWait(id: string): void
  getSession(id: string): string
  /** The maximum factor for the poll interval of a waiter far back in the queue. Absent: 1. */
  readonly maxPollMultiplier?: number
  /** A poll updates the waiter's timestamp only if it is at least this old, because an unchanged state need not be written. Absent: 0. */
  readonly heartbeatMs?: number
  /** The maximum number of holders and waiters of one lock. Absent: no limit. */
  readonly maxClaims?: number
  /** A transaction depends on the current holder, so the lock must not be granted to another claim. */
  readonly isGuarded?: boolean
  /** Whether the store will detect the exit of this session's process. Absent: it never does, and only leases apply. */
  detectsExit?(session: string): boolean
  /** Absent: nothing is known about connections. */
  readonly connections?: Connections | undefined
  /** How far the time of an operation may be behind the actual time. It is added to durations, so that they do not end early. Absent: 0. */
  readonly clockLagMs?: number | undefined
}

export class LockStateMachine {
  constructor(
    private readonly name: string,
    private readonly state: SharedState,
    private readonly context: RulesContext,
  ) {}

  get leaseEnd(): LeaseEnd | undefined {
    return getLeaseEnd(this.state)
  }

  acquire(request: ClaimRequest, nowMs: number): ClaimReply {
    const { id } = request
    const isQueued = this.refreshWaiter(request, nowMs)
    this.expire(nowMs)

    const cachedResult = request.acceptCachedResult === true ? this.consumeCachedResult(request, nowMs) : undefined
    if (cachedResult !== undefined) return { status: 'known', outcome: cachedResult }
    if (this.state.tombstones.some((tombstone) => tombstone.id === id)) return { status: 'withdrawn' }

    const holder = this.findHolder(id)
    // A repeated request: its reply or its grant notification was lost.
    if (holder) {
      const grant = this.toGrant(holder, nowMs)
      const expiresAtMs = this.getLeaseEndMs(nowMs, getLeaseDurationMs(request, holder.session))
      return { status: 'granted', ...grant, validUntilMs: this.extendLease(holder, expiresAtMs) }
    }

    const claim = toClaimParams(request)
    if (request.steal === true) {
      if (this.context.isGuarded) throw new StoreFailure('unreachable', 'a transaction that is guarded by the lock is being committed')
      return { status: 'granted', ...this.steal(claim, nowMs) }
    }

    // A conflicting limit may be that of a dead waiter behind an expired lease. Advancing the queue drops that waiter, so check again.
    if (this.findConflictingLimit(claim) !== undefined) this.grantWaiters(nowMs)
    const limit = this.findConflictingLimit(claim)
    if (limit !== undefined) return { status: 'conflict', limit }

    const mayAddEntry = !isQueued && (request.queue || this.fits(claim))
    if (mayAddEntry) this.assertCapacity()
    return this.acquireThroughQueue(request, claim, isQueued, nowMs)
  }

  /** Even a free lock is granted through the queue, because a waiter with a higher priority or an older ticket goes first. */
  private acquireThroughQueue(request: ClaimRequest, claim: ClaimParams, isQueued: boolean, nowMs: number): ClaimReply {
    const { id } = request
    const { lastTicket } = this.state
    const existingWaiter = isQueued ? this.findWaiter(id) : undefined
    const waiter = existingWaiter ?? this.enqueue(claim, request.ticket, nowMs)
    const grant = this.grantWaiters(nowMs, id)
    if (grant) return { status: 'granted', ...grant }

    if (request.queue) {
      const { queue } = this.state
      const newTicket = this.context.toEpochUs(nowMs)
      // Waiters far back poll less often: each request reads the whole queue, and they are notified when they are granted.
      const pollMultiplier = Math.min(queue.indexOf(waiter) + 1, this.context.maxPollMultiplier ?? 1)
      return {
        status: 'waiting',
        ticket: waiter.ticket,
        nextEndMs: this.nextEndMs(nowMs),
        waiters: queue.length,
        newTicket,
        pollMultiplier,
      }
    }

    // A try-acquire never learns its ticket. With the previous last ticket, the state is unchanged and need not be written.
    this.dequeue(id)
    this.state.lastTicket = lastTicket
    // While this request was in the queue, it may have blocked the waiters behind it.
    this.grantWaiters(nowMs)
    return { status: 'busy' }
  }

  renew(id: string, ttlMs: number, nowMs: number, update?: HolderUpdate, binding?: OwnerBinding): RenewReply {
    this.expire(nowMs)
    let holder = this.findHolder(id)
    if (!holder) return { status: 'lost' }

    if (update) {
      // An update reports the holder after a local handoff. If it arrives after a newer one, it must not lower the token.
      const fencingToken = Math.max(holder.fencingToken, update.fencingToken)
      holder = this.updateHolder(holder, { fencingToken, claim: { ...holder.claim, info: update.info } })
      this.recordToken(update.fencingToken)
    }
    if (binding !== undefined) holder = this.rebind(holder, binding, this.getLeaseEndMs(nowMs, ttlMs))

    const leaseMs = getLeaseDurationMs({ ttlMs, keepForMs: holder.claim.keepForMs }, holder.session)
    const validUntilMs = this.extendLease(holder, this.getLeaseEndMs(nowMs, leaseMs))
    return { status: 'held', validUntilMs, fencingToken: holder.fencingToken }
  }

  /** Binds the grant to another session. Without a session whose exit the store detects, only the lease applies from now on. */
  private rebind(holder: HolderEntry, { session, keepForMs }: OwnerBinding, leaseExpiresAtMs: number): HolderEntry {
    const isMonitored = session !== undefined && this.context.detectsExit?.(session)
    const monitoredSession = isMonitored ? session : undefined
    const boundedKeepForMs = isMonitored && keepForMs !== undefined ? Math.min(keepForMs, NEVER_MS) : undefined

    // A grant that was kept without renewals may never expire. If it is no longer kept, it is cut back to an ordinary lease.
    const revertsToLease = holder.claim.keepForMs !== undefined && boundedKeepForMs === undefined
    const expiresAtMs = revertsToLease ? leaseExpiresAtMs : holder.expiresAtMs
    return this.updateHolder(holder, { expiresAtMs, session: monitoredSession, claim: { ...holder.claim, keepForMs: boundedKeepForMs } })
  }

  private getLeaseEndMs(nowMs: number, leaseMs: number): number {
    const { clockLagMs = 0 } = this.context
    const isLagNegligible = clockLagMs < Math.min(CLOCK_LAG_TOLERANCE_MS, leaseMs / 10)
    const isVerification = leaseMs <= VERIFY_TTL_MS
    if (isLagNegligible || isVerification) return nowMs + leaseMs

    // `nowMs` may be behind the actual time by the lag, which the holder would otherwise lose from its lease.
    return nowMs + leaseMs + clockLagMs
  }

  /** Unlike the end of a lease, this time is not reported to the caller, so it must never be early. */
  private getKeepEndMs(nowMs: number, keepMs: number): number {
    return keepMs > 0 ? nowMs + keepMs + (this.context.clockLagMs ?? 0) : EXPIRED_MS
  }

  /** Extends a lease to `expiresAtMs`, but never shortens it. Returns the expiry for the reply. */
  private extendLease(holder: HolderEntry, expiresAtMs: number): number {
    if (expiresAtMs > holder.expiresAtMs) this.updateHolder(holder, { expiresAtMs })
    return toReplyExpiryMs(Math.max(holder.expiresAtMs, expiresAtMs))
  }

  /** Replaces a holder's entry, and returns the new one. */
  private updateHolder(holder: HolderEntry, changes: Partial<HolderEntry>): HolderEntry {
    const { holders } = this.state
    const updated = { ...holder, ...changes }
    holders[holders.indexOf(holder)] = updated
    return updated
  }

  /** Removes the holders and waiters of sessions whose processes have exited. Entries retained by `keepMs` stay. */
  reapSessions(sessions: ReadonlySet<string>, nowMs: number): void {
    const { state } = this
    const orphaned = state.holders.filter(({ session, isRetained }) => session !== undefined && sessions.has(session) && !isRetained)
    for (const holder of orphaned) this.evictHolder(holder, nowMs)
    state.queue = state.queue.filter(({ claim }) => !sessions.has(this.context.getSession(claim.id)))
    this.expire(nowMs)
    this.grantWaiters(nowMs)
  }

  /** Records that a transaction depends on this holder. Returns false if it is no longer one. */
  markGuarded(id: string, nowMs: number): boolean {
    this.expire(nowMs)
    if (!this.findHolder(id)) return false
    // Another process may have just found the guard record unlocked, and be about to write a grant. Every call therefore stores a new mark,
    // which changes the record's version and fails that write.
    this.state.guardMark = ++this.state.lastToken
    return true
  }

  downgrade(id: string, fencingToken: number, nowMs: number): DowngradeReply {
    this.expire(nowMs)
    const holder = this.findHolder(id)
    if (!holder) return { status: 'lost' }
    const { claim } = holder
    if (claim.mode === 'counted') return { status: 'held' }

    const reader = { ...claim, mode: 'counted', permits: 1, limit: 0 } as const
    const limit = this.findConflictingLimit(reader)
    if (limit !== undefined) return { status: 'conflict', limit }

    this.recordToken(fencingToken)
    this.updateHolder(holder, { fencingToken: Math.max(holder.fencingToken, fencingToken), claim: reader })
    this.grantWaiters(nowMs)
    return { status: 'held' }
  }

  replacePermits({ id, permits, limit, ttlMs, replaces, info }: ReplaceRequest, nowMs: number): ReplaceReply {
    this.expire(nowMs)
    const { state } = this
    // A repeated request, whose reply was lost.
    if (this.findHolder(id)) return { status: 'held' }

    const claim = { id, mode: 'counted', permits, limit, ttlMs, priority: 0, info, acceptCachedResult: false } as const
    const isHeldExclusively = state.holders[0]?.claim.mode === 'exclusive'
    if (isHeldExclusively || this.findConflictingLimit(claim) !== undefined) return { status: 'conflict' }

    // Each ID that still has a holder is deleted from the set, which leaves the lost ones.
    const lostIds = new Set(replaces)
    const replaced = new Set(state.holders.filter((holder) => !holder.isRetained && lostIds.delete(holder.claim.id)))
    if (lostIds.size > 0) return { status: 'lost', ids: [...lostIds] }
    if (replaced.size === 0) this.assertCapacity()

    // No permit expires earlier than before.
    const expiresAtMs = [...replaced].reduce((latestMs, holder) => Math.max(latestMs, holder.expiresAtMs), this.getKeepEndMs(nowMs, ttlMs))
    state.holders = state.holders.filter((holder) => !replaced.has(holder))
    state.lastHeldMs = Math.max(state.lastHeldMs, nowMs)
    // A database writes every holder at each update, and whole milliseconds compress much better.
    if (permits > 0) this.addHolder(claim, Math.floor(nowMs), Math.ceil(expiresAtMs), undefined)
    this.grantWaiters(nowMs)
    return { status: 'held' }
  }

  poolPermits(request: PoolRequest, nowMs: number): void {
    this.expire(nowMs)
    const { state } = this
    const { id, receipt, refund } = request
    const holder = this.findHolder(id)
    if (holder?.claim.mode === 'counted') moveToPool(state.holders, holder, request)

    const hasRefund = receipt !== undefined && refund !== undefined
    if (!hasRefund || state.holders.length === 0) return
    refundFromPool(state.holders, receipt, refund)
    if (state.holders.length === 0) state.lastHeldMs = Math.max(state.lastHeldMs, nowMs)
    this.grantWaiters(nowMs)
  }

  release(id: string, { keepMs = 0, withdraw = false, fencingToken = 0, outcome }: ReleaseOptions, nowMs: number): ReleaseReply {
    this.expire(nowMs)
    const holder = this.findHolder(id)
    if (holder && outcome !== undefined) this.cacheResult(outcome, nowMs)
    if (holder) this.recordToken(fencingToken)

    if (holder && keepMs > 0) {
      this.updateHolder(holder, { isRetained: true, expiresAtMs: this.getKeepEndMs(nowMs, keepMs) })
      return { status: 'released' }
    }

    if (holder) {
      this.removeHolder(holder, nowMs)
    } else if (withdraw && !this.dequeue(id)) {
      // The canceled claim neither held nor awaited the lock, so its request may still be on its way.
      this.addTombstone(id, nowMs)
    }
    this.grantWaiters(nowMs)
    return { status: holder ? 'released' : 'absent' }
  }

  /** Invalidates the cached result (if it equals the optional `text`) for new claims, but not waiters. Returns whether there was one. */
  forget(nowMs: number, text?: string): boolean {
    const { cachedResult } = this.state
    if (cachedResult === undefined) return false
    if (text !== undefined && cachedResult.text !== text) return false

    const wasFresh = nowMs < cachedResult.freshUntilMs
    cachedResult.freshUntilMs = EXPIRED_MS
    cachedResult.retainUntilMs = Math.min(cachedResult.retainUntilMs, nowMs + this.context.waiterTtlMs)
    return wasFresh
  }

  /** Returns how long new claims still receive the cached result. */
  getResultTtlMs(nowMs: number): number {
    return Math.max(0, (this.state.cachedResult?.freshUntilMs ?? 0) - nowMs)
  }

  /** Removes the holder `id`, or all holders, and returns how many were removed. */
  forceRelease(nowMs: number, id?: string): number {
    this.expire(nowMs)
    const count = this.revoke(nowMs, id)
    this.grantWaiters(nowMs)
    return count
  }

  private revoke(nowMs: number, id?: string): number {
    splitPools(this.state.holders)
    const revoked = this.state.holders.filter(({ claim }) => id === undefined || claim.id === id)
    for (const holder of revoked) {
      this.evictHolder(holder, nowMs)
      if (holder.shares === undefined) this.context.notifyChanged(holder.claim.id)
    }
    return revoked.length
  }

  private steal(claim: ClaimParams, nowMs: number): Grant {
    this.revoke(nowMs)
    return this.grant(claim, getLeaseDurationMs(claim, this.getMonitoredSession(claim)), nowMs)
  }

  inspect(nowMs: number): StoreSnapshot {
    this.expire(nowMs)
    splitPools(this.state.holders)
    const held = this.state.holders.map((holder) => ({
      ...this.toRecord(holder, nowMs),
      fencingToken: holder.fencingToken,
      expiresInMs: toReplyExpiryMs(holder.expiresAtMs) - nowMs,
    }))
    const pending = this.state.queue.map((waiter, i) => ({
      ...this.toRecord(waiter, nowMs),
      priority: waiter.claim.priority,
      position: i + 1,
    }))
    return { held, pending }
  }

  /** Whether the state can be deleted: it contains nothing but a token older than {@link TOKEN_RETENTION_MS}. */
  isEvictable(nowMs: number): boolean {
    return this.getStateExpiryMs(nowMs) <= nowMs && nowMs - this.state.lastHeldMs >= TOKEN_RETENTION_MS
  }

  /** Returns when everything but the last token expires if no request arrives, or Infinity if an entry lasts until its process exits. */
  getStateExpiryMs(nowMs: number): number {
    this.expire(nowMs)
    const { holders, queue, tombstones, cachedResult } = this.state
    let latestMs = cachedResult?.retainUntilMs ?? 0
    for (const { expiresAtMs } of holders) latestMs = Math.max(latestMs, toReplyExpiryMs(expiresAtMs))
    for (const { isMonitored, lastSeenMs } of queue) {
      const expiresAtMs = isMonitored ? Number.POSITIVE_INFINITY : lastSeenMs + this.context.waiterTtlMs
      latestMs = Math.max(latestMs, expiresAtMs)
    }
    for (const { expiresAtMs } of tombstones) latestMs = Math.max(latestMs, expiresAtMs)
    return latestMs
  }

  /** Removes expired leases, tombstones and cached results, and waiters that have stopped polling. */
  private expire(nowMs: number): void {
    const { state } = this
    const expired = state.holders.filter(({ expiresAtMs }) => expiresAtMs <= nowMs)
    if (expired.length > 0) {
      state.holders = state.holders.filter(({ expiresAtMs }) => expiresAtMs > nowMs)
      for (const holder of expired) {
        state.lastHeldMs = Math.max(state.lastHeldMs, holder.expiresAtMs)
        // The holder has not reported the tokens of its local handoffs, so the next grant skips all that it may have used.
        this.recordToken(getMaxHandoffToken(holder))
      }
    }

    if (state.tombstones.length > 0) state.tombstones = state.tombstones.filter(({ expiresAtMs }) => expiresAtMs > nowMs)
    if (state.cachedResult !== undefined && nowMs >= state.cachedResult.retainUntilMs) state.cachedResult = undefined

    const isAlive = ({ isMonitored, lastSeenMs }: WaiterEntry) => isMonitored || nowMs - lastSeenMs <= this.context.waiterTtlMs
    if (!state.queue.every(isAlive)) state.queue = state.queue.filter(isAlive)
  }

  /**
   * Grants the lock to the head of the queue while permits are available. A head that has to wait is never overtaken.
   *
   * @param requesterId the claim that sent the current request. Its grant is returned instead of pushed
   */
  private grantWaiters(nowMs: number, requesterId?: string): Grant | undefined {
    const { queue } = this.state
    let requesterGrant: Grant | undefined
    if (this.context.isGuarded) return undefined
    for (let head = queue[0]; head && this.fits(head.claim); head = queue[0]) {
      queue.shift()
      const { id } = head.claim
      if (id === requesterId) {
        requesterGrant = this.grant(head.claim, getLeaseDurationMs(head.claim, this.getMonitoredSession(head.claim)), nowMs)
      } else if (this.isConnected(head) === false) {
        // The connection of the waiter's last request has closed. If its process is alive and listens on another one, this makes it poll.
        this.context.notifyChanged(id)
      } else if (this.context.isListening(id)) {
        this.context.notifyGranted(id, this.grant(head.claim, this.getPushedLeaseMs(head, nowMs), nowMs))
      }
      // A disconnected or unsubscribed waiter is skipped. If it polls again, its ticket restores its position.
    }
    return requesterGrant
  }

  private isConnected({ connectionKey }: WaiterEntry): boolean | undefined {
    return connectionKey === undefined ? undefined : this.context.connections?.isOpen(connectionKey)
  }

  /** A waiter that may be dead gets only the claim window, and has to request the rest. One that is evidently alive is spared that request. */
  private getPushedLeaseMs(waiter: WaiterEntry, nowMs: number): number {
    const { claimWindowMs } = this.context
    const isRecent = nowMs - waiter.lastSeenMs < claimWindowMs * RECENT_REQUEST_FRACTION
    const isAlive = this.context.isLocal?.(waiter.claim.id) || (isRecent && this.isConnected(waiter))
    return isAlive ? waiter.claim.ttlMs : Math.min(claimWindowMs, waiter.claim.ttlMs)
  }

  /** Caches the result for claims that arrive within `keepMs`, and at least until every waiter has polled once more. */
  private cacheResult({ text, keepMs }: CachedResult, nowMs: number): void {
    const { state } = this
    const retainUntilMs = this.getKeepEndMs(nowMs, Math.max(keepMs, this.context.waiterTtlMs))
    state.cachedResult = { text, maxTicket: state.lastTicket, freshUntilMs: this.getKeepEndMs(nowMs, keepMs), retainUntilMs }
    for (const { claim } of state.queue) if (claim.acceptCachedResult === true) this.context.notifyChanged(claim.id)
  }

  /** Returns the cached result that the claim receives instead of the lock, if any. The claim is then dequeued and its grant released. */
  private consumeCachedResult({ id, ticket }: ClaimRequest, nowMs: number): string | undefined {
    const { cachedResult } = this.state
    const effectiveTicket = this.findWaiter(id)?.ticket ?? ticket
    if (cachedResult === undefined) return undefined

    const wasWaiting = effectiveTicket > 0 && effectiveTicket <= cachedResult.maxTicket
    if (!wasWaiting && nowMs >= cachedResult.freshUntilMs) return undefined

    this.dequeue(id)
    const holder = this.findHolder(id)
    if (holder) this.removeHolder(holder, nowMs)
    this.grantWaiters(nowMs)
    return cachedResult.text
  }

  private grant(claim: ClaimParams, leaseMs: number, nowMs: number): Grant {
    return this.toGrant(this.addHolder(claim, nowMs, this.getLeaseEndMs(nowMs, leaseMs), this.getMonitoredSession(claim)), nowMs)
  }

  private addHolder(claim: ClaimParams, nowMs: number, expiresAtMs: number, session: string | undefined): HolderEntry {
    const fencingToken = Math.max(this.state.lastToken + 1, this.context.toEpochUs(nowMs))
    const holder: HolderEntry = { claim, fencingToken, sinceMs: nowMs, expiresAtMs, session, isRetained: false }
    this.recordToken(claim.mode === 'counted' ? fencingToken + SPARE_TOKENS : fencingToken)
    this.state.holders.push(holder)
    return holder
  }

  /** Returns the claim's session if the store detects its exit, which releases the grant. Otherwise only the lease applies. */
  private getMonitoredSession({ id }: ClaimParams): string | undefined {
    const session = this.context.getSession(id)
    return this.context.detectsExit?.(session) ? session : undefined
  }

  private toGrant({ fencingToken, sinceMs, expiresAtMs }: HolderEntry, nowMs: number): Grant {
    // Local handoffs count their tokens by the clock. After several grants in one microsecond, the token is ahead of the clock, so none are
    // allowed. If another process wrote the grant, `nowMs` may lag more than its time did, so the later of the two counts.
    const allowsHandoff = fencingToken <= this.context.toEpochUs(Math.max(nowMs, sinceMs))
    return { fencingToken, validUntilMs: toReplyExpiryMs(expiresAtMs), othersWait: this.state.queue.length > 0, allowsHandoff }
  }

  private recordToken(fencingToken: number): void {
    this.state.lastToken = Math.max(this.state.lastToken, fencingToken)
  }

  private removeHolder(holder: HolderEntry, atMs: number): void {
    const { state } = this
    state.holders.splice(state.holders.indexOf(holder), 1)
    state.lastHeldMs = Math.max(state.lastHeldMs, atMs)
  }

  /** Removes a holder that has not released the lock, and may go on handing it off locally. */
  private evictHolder(holder: HolderEntry, atMs: number): void {
    this.removeHolder(holder, atMs)
    this.recordToken(getMaxHandoffToken(holder))
  }

  private addTombstone(id: string, nowMs: number): void {
    const { tombstones } = this.state
    const expiresAtMs = nowMs + TOMBSTONE_TTL_MS
    const existing = tombstones.find((tombstone) => tombstone.id === id)
    if (existing) existing.expiresAtMs = expiresAtMs
    else tombstones.push({ id, expiresAtMs })
  }

  /** Returns the entry that the id may renew or release. */
  private findHolder(id: string): HolderEntry | undefined {
    return this.state.holders.find(({ claim, isRetained }) => claim.id === id && isRetained !== true)
  }

  private findWaiter(id: string): WaiterEntry | undefined {
    return this.state.queue.find(({ claim }) => claim.id === id)
  }

  private assertCapacity(): void {
    const { maxClaims = Number.POSITIVE_INFINITY } = this.context
    if (this.state.holders.length + this.state.queue.length < maxClaims) return
    const remedy = 'Make fewer concurrent requests for this lock, or use Redis'
    throw new StoreFailure('refused', `the lock has ${maxClaims} holders and waiters, which is the limit of this store. ${remedy}`)
  }

  private fits(claim: ClaimParams): boolean {
    let used = 0
    for (const holder of this.state.holders) {
      if (claim.mode === 'exclusive' || holder.claim.mode === 'exclusive') return false
      used += holder.claim.permits
    }
    return used === 0 || claim.limit === 0 || used + claim.permits <= claim.limit
  }

  /** Returns the limit in use if it conflicts with the claim's: a lock has either readers (no limit) or semaphore permits (a limit). */
  private findConflictingLimit({ mode, limit }: ClaimParams): number | undefined {
    if (mode !== 'counted') return undefined
    const isCounted = ({ claim }: { claim: ClaimParams }) => claim.mode === 'counted'
    const other = (this.state.holders.find(isCounted) ?? this.state.queue.find(isCounted))?.claim
    if (other === undefined) return undefined

    const isReader = limit === 0
    const isOtherReader = other.limit === 0
    return isReader === isOtherReader ? undefined : other.limit
  }

  private nextEndMs(nowMs: number): number {
    const { holders } = this.state
    if (holders.length === 0) return nowMs + this.context.claimWindowMs
    return toReplyExpiryMs(holders.reduce((firstMs, { expiresAtMs }) => Math.min(firstMs, expiresAtMs), NEVER_MS))
  }

  /** Records that a waiter is alive. Its new request replaces the old one, but it keeps its position and priority. False if not queued. */
  private refreshWaiter(request: ClaimRequest, nowMs: number): boolean {
    const { queue } = this.state
    const waiter = this.findWaiter(request.id)
    if (!waiter) return false
    // A monitored waiter needs no timestamp, so the state stays unchanged and need not be written.
    const isRecent = waiter.isMonitored === true || Math.abs(nowMs - waiter.lastSeenMs) < (this.context.heartbeatMs ?? 0)
    const claim = { ...toClaimParams(request), priority: waiter.claim.priority }
    const connectionKey = this.context.connections?.ownKey
    queue[queue.indexOf(waiter)] = { ...waiter, claim, connectionKey, lastSeenMs: isRecent ? waiter.lastSeenMs : nowMs }
    return true
  }

  /** @param previousTicket the ticket from an earlier reply to the claim, or 0 */
  private enqueue(claim: ClaimParams, previousTicket: number, nowMs: number): WaiterEntry {
    const { state } = this
    // The previous ticket restores the claim's position if the store has lost or skipped the claim.
    const ticket = previousTicket > 0 ? previousTicket : Math.max(state.lastTicket + 1, this.context.toEpochUs(nowMs))
    state.lastTicket = Math.max(state.lastTicket, ticket)

    const isMonitored = this.getMonitoredSession(claim) !== undefined
    const connectionKey = this.context.connections?.ownKey
    const waiter: WaiterEntry = { claim, ticket, sinceMs: nowMs, lastSeenMs: nowMs, isMonitored, connectionKey }
    const [first, second] = state.queue
    const position = state.queue.findLastIndex((other) => !goesBefore(waiter, other)) + 1
    state.queue.splice(position, 0, waiter)

    // A session whose waiter is alone in the queue may hand the lock off locally without a limit, until it learns that another one waits.
    const wasFirstAlone = first !== undefined && second === undefined
    if (wasFirstAlone && this.context.getSession(first.claim.id) !== this.context.getSession(claim.id)) {
      this.context.notifyOthersWait(first.claim.id)
    }
    return waiter
  }

  private dequeue(id: string): boolean {
    const index = this.state.queue.findIndex((waiter) => waiter.claim.id === id)
    if (index === -1) return false
    this.state.queue.splice(index, 1)
    return true
  }

  private toRecord({ claim, sinceMs }: HolderEntry | WaiterEntry, nowMs: number) {
    const { id, mode, permits, info } = claim
    return { name: this.name, id, mode, permits, limit: mode === 'exclusive' ? 1 : claim.limit, info, ageMs: nowMs - sinceMs }
  }
}

function goesBefore(a: WaiterEntry, b: WaiterEntry): boolean {
  if (a.claim.priority !== b.claim.priority) return a.claim.priority > b.claim.priority
  return a.ticket < b.ticket
}

/** Returns how long a grant lasts without a renewal: `ttlMs` or, if it is bound to a session, as long as `keepForMs` allows. */
function getLeaseDurationMs({ ttlMs, keepForMs = 0 }: Pick<ClaimParams, 'ttlMs' | 'keepForMs'>, session: string | undefined): number {
  return session === undefined ? ttlMs : Math.max(ttlMs, Math.min(keepForMs, NEVER_MS))
}

/** Converts a stored expiry for use in a reply: {@link NEVER_MS} becomes Infinity. */
function toReplyExpiryMs(expiresAtMs: number): number {
  return expiresAtMs < NEVER_MS ? expiresAtMs : Number.POSITIVE_INFINITY
}
