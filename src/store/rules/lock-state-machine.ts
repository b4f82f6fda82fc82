/**
 * All rules of a lock. Read this to learn what a lock server does; the Lua scripts do the same in Redis.
 *
 * Every claim asks for permits. A *holder* has them until its lease ends; a *waiter* stands in one queue, ordered by priority, then by ticket.
 * There are no timers: each operation gets the current time, drops what has expired ({@link LockStateMachine.settle}), does its work, and grants the
 * name to the next waiters ({@link LockStateMachine.pump}).
 *
 * Claims may name different limits, as they do while a new limit is deployed. A claim is granted when its permits and those of all holders are
 * within its own limit. So the permits in use never exceed the largest limit.
 *
 * The state of a name is plain data (`name-state.ts`), which the operations change. A store keeps it in any way it likes.
 */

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
  SPARE_TOKENS,
  StoreFailure,
  type StoreSnapshot,
} from '../store.js'
import { extendLease, getLeaseDurationMs, NEVER_MS, toReplyExpiryMs } from './expiry.js'
import { type ClaimParams, type HolderEntry, type LockState, toClaimParams, type WaiterEntry } from './lock-state.js'
import type { RulesContext } from './rules-context.js'

/** How long the last token is kept after the last use of a name, so that the next one is larger. */
const KEEP_TOKEN_MS = 3_600_000

/** How long an id stays refused that was withdrawn before its request arrived. */
const KEEP_WITHDRAWN_MS = 30_000

/** While a transaction guards the name, waiters look again after this time: a commit rarely takes longer. */
export const GUARD_POLL_MS = 20

export class LockStateMachine {
  constructor(
    private readonly name: string,
    private readonly state: LockState,
    private readonly around: RulesContext,
  ) {}

  acquire(request: ClaimRequest, nowMs: number): ClaimReply {
    const { id } = request
    this.showLife(request, nowMs)
    this.expire(nowMs)
    const outcome = request.acceptCachedResult === true ? this.outcomeFor(request, nowMs) : undefined
    if (outcome !== undefined) return { status: 'known', outcome }
    if (this.state.tombstones.some((one) => one.id === id)) return { status: 'withdrawn' }
    const held = this.holderOf(id)
    // The same request again: its reply or its wake-up was lost.
    if (held) {
      const { ttlMs, keepForMs } = request
      return {
        status: 'granted',
        ...this.grantOf(held, nowMs),
        validUntilMs: extendLease(held, nowMs + getLeaseDurationMs({ ttlMs, keepForMs }, held.session)),
      }
    }
    const claim = toClaimParams(request)
    if (request.steal === true && this.around.isGuarded)
      throw new StoreFailure('unreachable', 'a transaction that relies on the lock is being committed')
    if (request.steal === true) return { status: 'granted', ...this.steal(claim, nowMs) }
    // The other limit may be that of a waiter that is gone: a lease that has just ended lets the queue move on.
    if (this.conflictWith(claim) !== undefined) this.grantWaiters(nowMs)
    const limit = this.conflictWith(claim)
    if (limit !== undefined) return { status: 'conflict', limit }

    // Even a free name is granted by way of the queue: a waiter with a higher priority or an older ticket goes first.
    const { ticket } = this.enqueue(claim, request.ticket, nowMs)
    const grant = this.grantWaiters(nowMs, id)
    if (grant) return { status: 'granted', ...grant }
    if (request.queue) {
      const { queue } = this.state
      const newTicket = this.around.toEpochUs(nowMs)
      // Waiters far behind ask less often: each request has to read the whole queue, and a message tells them when it is their turn.
      const patience = Math.min(queue.findIndex((waiter) => waiter.claim.id === id) + 1, this.around.maxPollMultiplier ?? 1)
      return { status: 'waiting', ticket, nextEndMs: this.nextEndMs(nowMs), waiters: queue.length, newTicket, pollMultiplier: patience }
    }
    this.leaveQueue(id)
    // While this single attempt stood in the queue, it may have blocked those behind it.
    this.grantWaiters(nowMs)
    return { status: 'busy' }
  }

  renew(id: string, ttlMs: number, nowMs: number, successor?: HolderUpdate, life?: OwnerBinding): RenewReply {
    this.expire(nowMs)
    const held = this.holderOf(id)
    if (!held) return { status: 'lost' }
    if (successor) {
      held.fencingToken = successor.fencingToken
      held.claim = { ...held.claim, info: successor.info }
      this.noteToken(successor.fencingToken)
    }
    if (life !== undefined) this.depend(held, life, nowMs + ttlMs)
    return {
      status: 'held',
      validUntilMs: extendLease(held, nowMs + getLeaseDurationMs({ ttlMs, keepForMs: held.claim.keepForMs }, held.session)),
    }
  }

  /** From now on the grant ends with the process of another session or, without one that the store can see, with its lease. */
  private depend(held: HolderEntry, { session, keepForMs }: OwnerBinding, leaseEndsMs: number): void {
    const seen = session !== undefined && this.around.detectsExit?.(session) ? session : undefined
    const keptMs = seen === undefined || keepForMs === undefined ? undefined : Math.min(keepForMs, NEVER_MS)
    if (keptMs === undefined && held.claim.keepForMs !== undefined) held.expiresAtMs = leaseEndsMs
    held.session = seen
    held.claim = { ...held.claim, keepForMs: keptMs }
  }

  /** Removes the holders and waiters of sessions whose processes have ended. A name that is kept taken (`keepMs`) stays so. */
  reapSessions(sessions: ReadonlySet<string>, nowMs: number): void {
    const { state } = this
    const victims = state.holders.filter(
      ({ session, isRetained: isKept }) => session !== undefined && sessions.has(session) && isKept !== true,
    )
    for (const victim of victims) this.letGo(victim, nowMs)
    state.queue = state.queue.filter(({ claim }) => !sessions.has(this.around.getSession(claim.id)))
    this.expire(nowMs)
    this.grantWaiters(nowMs)
  }

  downgrade(id: string, fencingToken: number, nowMs: number): DowngradeReply {
    this.expire(nowMs)
    const held = this.holderOf(id)
    if (!held) return { status: 'lost' }
    const { claim } = held
    if (claim.mode === 'counted') return { status: 'held' }
    const reader = { ...claim, mode: 'counted', permits: 1, limit: 0 } as const
    const limit = this.conflictWith(reader)
    if (limit !== undefined) return { status: 'conflict', limit }
    this.noteToken(fencingToken)
    held.fencingToken = Math.max(held.fencingToken, fencingToken)
    held.claim = reader
    this.grantWaiters(nowMs)
    return { status: 'held' }
  }

  release(id: string, { keepMs = 0, withdraw = false, fencingToken = 0, outcome }: ReleaseOptions, nowMs: number): ReleaseReply {
    this.expire(nowMs)
    const held = this.holderOf(id)
    if (held && outcome !== undefined) this.tellOutcome(outcome, nowMs)
    if (held) this.noteToken(fencingToken)
    if (held && keepMs > 0) {
      held.isRetained = true
      held.expiresAtMs = nowMs + keepMs
      return { status: 'released' }
    }
    if (held) this.letGo(held, nowMs)
    else if (withdraw && !this.leaveQueue(id)) this.withdraw(id, nowMs)
    this.grantWaiters(nowMs)
    return { status: held ? 'released' : 'absent' }
  }

  /**
   * Forgets the outcome for new claims; those that already wait still get it. Returns whether there was one.
   *
   * @param text forget it only if it has this text
   */
  forget(nowMs: number, text?: string): boolean {
    const { cachedResult: outcome } = this.state
    if (text !== undefined && outcome?.text !== text) return false
    const wasKept = outcome !== undefined && nowMs < outcome.freshUntilMs
    if (outcome !== undefined) {
      outcome.freshUntilMs = nowMs
      outcome.retainUntilMs = Math.min(outcome.retainUntilMs, nowMs + this.around.waiterTtlMs)
    }
    return wasKept
  }

  /** Returns from how many holders the name was taken. @param id take it from this holder alone; undefined: from all */
  forceRelease(nowMs: number, id?: string): number {
    this.expire(nowMs)
    const victims = this.takeAway(nowMs, id)
    this.grantWaiters(nowMs)
    return victims
  }

  private takeAway(nowMs: number, id?: string): number {
    const victims = this.state.holders.filter(({ claim }) => id === undefined || claim.id === id)
    for (const victim of victims) {
      this.letGo(victim, nowMs)
      this.around.notifyChanged(victim.claim.id)
    }
    return victims.length
  }

  private steal(claim: ClaimParams, nowMs: number): Grant {
    this.takeAway(nowMs)
    return this.grant(claim, getLeaseDurationMs(claim, this.lifeOf(claim)), nowMs)
  }

  inspect(nowMs: number): StoreSnapshot {
    this.expire(nowMs)
    const held = this.state.holders.map((holder) => ({
      ...this.record(holder, nowMs),
      fencingToken: holder.fencingToken,
      expiresInMs: toReplyExpiryMs(holder.expiresAtMs) - nowMs,
    }))
    const pending = this.state.queue.map((waiter, i) => ({
      ...this.record(waiter, nowMs),
      priority: waiter.claim.priority,
      position: i + 1,
    }))
    return { held, pending }
  }

  /** Whether the state can be dropped: nothing is left in it but a token that is older than {@link KEEP_TOKEN_MS}. */
  isEvictable(nowMs: number): boolean {
    return this.getStateExpiryMs(nowMs) <= nowMs && nowMs - this.state.lastHeldMs >= KEEP_TOKEN_MS
  }

  /** When everything in the state but the last token will have expired, if no request comes. Infinity: something stays until its process ends. */
  getStateExpiryMs(nowMs: number): number {
    this.expire(nowMs)
    const { holders, queue, tombstones: withdrawn, cachedResult: outcome } = this.state
    let lastMs = outcome?.retainUntilMs ?? 0
    for (const { expiresAtMs: endsMs } of holders) lastMs = Math.max(lastMs, toReplyExpiryMs(endsMs))
    for (const { isMonitored: isSeen, lastSeenMs: seenMs } of queue)
      lastMs = Math.max(lastMs, isSeen ? Number.POSITIVE_INFINITY : seenMs + this.around.waiterTtlMs)
    for (const { expiresAtMs: untilMs } of withdrawn) lastMs = Math.max(lastMs, untilMs)
    return lastMs
  }

  /** Drops what has expired: leases, waiters without a sign of life, withdrawals and the outcome. */
  private expire(nowMs: number): void {
    const { state } = this
    const ended = state.holders.filter(({ expiresAtMs: endsMs }) => endsMs <= nowMs)
    if (ended.length > 0) {
      state.holders = state.holders.filter(({ expiresAtMs: endsMs }) => endsMs > nowMs)
      for (const { expiresAtMs: endsMs } of ended) state.lastHeldMs = Math.max(state.lastHeldMs, endsMs)
    }
    if (state.tombstones.length > 0) state.tombstones = state.tombstones.filter(({ expiresAtMs: untilMs }) => untilMs > nowMs)
    if (state.cachedResult !== undefined && nowMs >= state.cachedResult.retainUntilMs) state.cachedResult = undefined
    state.queue = state.queue.filter(
      ({ isMonitored: isSeen, lastSeenMs: seenMs }) => isSeen === true || nowMs - seenMs <= this.around.waiterTtlMs,
    )
  }

  /**
   * Grants the name to the head of the queue as long as there are permits for it. Nobody overtakes a head that has to wait.
   *
   * @param asking the claim whose request this is: its grant is returned instead of sent
   */
  private grantWaiters(nowMs: number, asking?: string): Grant | undefined {
    const { queue } = this.state
    let own: Grant | undefined
    if (this.around.isGuarded) return undefined
    for (let head = queue[0]; head && this.fits(head.claim); head = queue[0]) {
      queue.shift()
      const { id, ttlMs } = head.claim
      if (id === asking) {
        own = this.grant(head.claim, getLeaseDurationMs(head.claim, this.lifeOf(head.claim)), nowMs)
      } else if (this.around.isListening(id)) {
        // Its process may be dead. Then the short claim window is lost and not a whole lease.
        const grant = this.grant(head.claim, Math.min(this.around.claimWindowMs, ttlMs), nowMs)
        this.around.notifyGranted(id, grant)
      }
      // A waiter that no longer listens is skipped. If it asks again, its ticket gives it its old place.
    }
    return own
  }

  /** Keeps the outcome for claims that come within `keepMs`, and at least until every waiter has asked once more. */
  private tellOutcome({ text, keepMs }: CachedResult, nowMs: number): void {
    const { state } = this
    const keptUntilMs = nowMs + Math.max(keepMs, this.around.waiterTtlMs)
    state.cachedResult = { text, maxTicket: state.lastTicket, freshUntilMs: nowMs + keepMs, retainUntilMs: keptUntilMs }
    for (const { claim } of state.queue) if (claim.acceptCachedResult === true) this.around.notifyChanged(claim.id)
  }

  /** The outcome that the claim gets in place of the lock, if there is one. The claim then leaves the queue and gives back any grant. */
  private outcomeFor({ id, ticket }: ClaimRequest, nowMs: number): string | undefined {
    const { cachedResult: outcome } = this.state
    const place = this.waiterOf(id)?.ticket ?? ticket
    if (outcome === undefined || !((place > 0 && place <= outcome.maxTicket) || nowMs < outcome.freshUntilMs)) return undefined
    this.leaveQueue(id)
    const held = this.holderOf(id)
    if (held) this.letGo(held, nowMs)
    this.grantWaiters(nowMs)
    return outcome.text
  }

  private grant(claim: ClaimParams, leaseMs: number, nowMs: number): Grant {
    const fencingToken = Math.max(this.state.lastToken + 1, this.around.toEpochUs(nowMs))
    const holder: HolderEntry = { claim, fencingToken, sinceMs: nowMs, expiresAtMs: nowMs + leaseMs, session: this.lifeOf(claim) }
    this.noteToken(claim.mode === 'counted' ? fencingToken + SPARE_TOKENS : fencingToken)
    this.state.holders.push(holder)
    return this.grantOf(holder, nowMs)
  }

  /** The claim's session, if the store sees when its process ends: a grant ends with it. Undefined: the lease alone decides. */
  private lifeOf({ id }: ClaimParams): string | undefined {
    const session = this.around.getSession(id)
    return this.around.detectsExit?.(session) ? session : undefined
  }

  private grantOf({ fencingToken, expiresAtMs: endsMs }: HolderEntry, nowMs: number): Grant {
    // Spare tokens are counted by the clock. After several grants in one microsecond the tokens are ahead of it, and there are none.
    const canHandOn = fencingToken <= this.around.toEpochUs(nowMs)
    return { fencingToken, validUntilMs: toReplyExpiryMs(endsMs), othersWait: this.state.queue.length > 0, allowsHandoff: canHandOn }
  }

  private noteToken(fencingToken: number): void {
    this.state.lastToken = Math.max(this.state.lastToken, fencingToken)
  }

  private letGo(holder: HolderEntry, atMs: number): void {
    const { state } = this
    state.holders = state.holders.filter((one) => one !== holder)
    state.lastHeldMs = Math.max(state.lastHeldMs, atMs)
  }

  private withdraw(id: string, nowMs: number): void {
    const { tombstones: withdrawn } = this.state
    const untilMs = nowMs + KEEP_WITHDRAWN_MS
    const known = withdrawn.find((one) => one.id === id)
    if (known) known.expiresAtMs = untilMs
    else withdrawn.push({ id, expiresAtMs: untilMs })
  }

  /** The grant that the id may renew or release. */
  private holderOf(id: string): HolderEntry | undefined {
    return this.state.holders.find(({ claim, isRetained: isKept }) => claim.id === id && isKept !== true)
  }

  private waiterOf(id: string): WaiterEntry | undefined {
    return this.state.queue.find(({ claim }) => claim.id === id)
  }

  private fits(claim: ClaimParams): boolean {
    let used = 0
    for (const holder of this.state.holders) {
      if (claim.mode === 'exclusive' || holder.claim.mode === 'exclusive') return false
      used += holder.claim.permits
    }
    return used === 0 || claim.limit === 0 || used + claim.permits <= claim.limit
  }

  /** The limit of the others, if it conflicts with the claim's: a name has either readers (no limit) or a semaphore (a limit). */
  private conflictWith({ mode, limit }: ClaimParams): number | undefined {
    if (mode !== 'counted') return undefined
    const isCounted = ({ claim }: { claim: ClaimParams }) => claim.mode === 'counted'
    const other = (this.state.holders.find(isCounted) ?? this.state.queue.find(isCounted))?.claim
    return other === undefined || (other.limit === 0) === (limit === 0) ? undefined : other.limit
  }

  private nextEndMs(nowMs: number): number {
    const { holders } = this.state
    if (this.around.isGuarded) return nowMs + GUARD_POLL_MS
    if (holders.length === 0) return nowMs + this.around.claimWindowMs
    return toReplyExpiryMs(Math.min(...holders.map(({ expiresAtMs: endsMs }) => endsMs)))
  }

  /** A waiter that asks again is alive. Its new request replaces the old one, but it keeps its place and priority. */
  private showLife(request: ClaimRequest, nowMs: number): void {
    const waiter = this.waiterOf(request.id)
    if (!waiter) return
    // Where no sign of life is needed, an unchanged state need not be written.
    if (waiter.isMonitored !== true) waiter.lastSeenMs = nowMs
    waiter.claim = { ...toClaimParams(request), priority: waiter.claim.priority }
  }

  /** @param known the ticket that an earlier reply gave the claim, or 0 */
  private enqueue(claim: ClaimParams, known: number, nowMs: number): WaiterEntry {
    const present = this.waiterOf(claim.id)
    if (present) return present
    const { state } = this
    // The earlier ticket restores the claim's place if the store has lost it, or skipped the claim.
    const ticket = known > 0 ? known : Math.max(state.lastTicket + 1, this.around.toEpochUs(nowMs))
    state.lastTicket = Math.max(state.lastTicket, ticket)
    const waiter: WaiterEntry = {
      claim,
      ticket,
      sinceMs: nowMs,
      lastSeenMs: nowMs,
      ...(this.lifeOf(claim) !== undefined && { isMonitored: true }),
    }
    const [alone, second] = state.queue
    const place = state.queue.findIndex((other) => goesBefore(waiter, other))
    state.queue.splice(place === -1 ? state.queue.length : place, 0, waiter)
    if (alone && !second && this.around.getSession(alone.claim.id) !== this.around.getSession(claim.id)) {
      this.around.notifyOthersWait(alone.claim.id)
    }
    return waiter
  }

  private leaveQueue(id: string): boolean {
    const place = this.state.queue.findIndex((waiter) => waiter.claim.id === id)
    if (place === -1) return false
    this.state.queue.splice(place, 1)
    return true
  }

  private record({ claim, sinceMs }: HolderEntry | WaiterEntry, nowMs: number) {
    const { id, mode, permits, info } = claim
    return { name: this.name, id, mode, permits, limit: mode === 'exclusive' ? 1 : claim.limit, info, ageMs: nowMs - sinceMs }
  }
}

function goesBefore(a: WaiterEntry, b: WaiterEntry): boolean {
  if (a.claim.priority !== b.claim.priority) return a.claim.priority > b.claim.priority
  return a.ticket < b.ticket
}
