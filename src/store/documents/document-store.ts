/**
 * A store on any engine that keeps a text for each name and changes it atomically. It reads the state of a name, applies `../rules/`, and
 * writes it back.
 */

import { forEachYielding, TickBudget, yieldToEventLoop } from '../../util/async/yielding.js'
import { getSessionId } from '../../util/claim-id.js'
import type { Clock } from '../../util/time/clock.js'
import type { LockState } from '../rules/lock-state.js'
import { GUARD_POLL_MS, LockStateMachine } from '../rules/lock-state-machine.js'
import type { RulesContext } from '../rules/rules-context.js'
import {
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type DowngradeReply,
  type HolderUpdate,
  type LockStore,
  OptionFailure,
  type OwnerBinding,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  type StoreFailure,
  type StoreFilter,
  type StoreSnapshot,
} from '../store.js'
import { toTokenTimeUs } from '../token-time.js'
import type { DocumentBackend, DocumentPage, DocumentSnapshot, DocumentUpdate, SessionExitHandler, SessionMessage } from './backend.js'
import { decodeNotification, encodeNotification, type SessionNotification } from './notification-codec.js'
import { decodeState, encodeState, HELD_MARKER } from './state-codec.js'

/** See `MemoryStoreOptions`, which has the same times. */
export interface DocumentStoreTimings {
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  readonly waiterLifeMs: number
}

/** How often waiters ask if no messages arrive. */
const UNWOKEN_MS = 200
/** See {@link RulesContext.maxPollMultiplier}. */
const MOST_PATIENCE = 60
const NOBODY: ReadonlySet<string> = new Set()

/** A step of the rules on the state of a name. */
type Operation<Result> = (rules: LockStateMachine, nowMs: number, state: LockState) => Result

export class DocumentStore implements LockStore {
  readonly claimWindowMs: number
  readonly detectsProcessExit: boolean
  readonly guardRow: LockStore['guardRow']
  hasResponded = false
  private readonly engine: DocumentBackend
  private readonly listeners = new Map<string, SessionListener>()
  private readonly turn = new TickBudget()
  /** The waiting claims of this process, each with the sessions that may hold its lock. They are woken here when one of those ends. */
  private readonly behind = new Map<string, readonly string[]>()
  private closed = false

  constructor(
    open: (ended: SessionExitHandler) => DocumentBackend,
    readonly clock: Clock,
    private readonly times: DocumentStoreTimings,
  ) {
    this.engine = open((sessions, isFirst) => this.ended(sessions, isFirst))
    this.detectsProcessExit = this.engine.detectsProcessExit
    this.guardRow = this.engine.guardRow
    this.claimWindowMs = times.claimWindowMs
  }

  get checkEveryMs(): number {
    return this.engine.canNotify ? this.times.checkEveryMs : Math.min(UNWOKEN_MS, this.times.checkEveryMs)
  }

  get lastError(): StoreFailure | undefined {
    return this.engine.lastError
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.assertOpen()
    this.listeners.set(session, listener)
    const end = await this.engine.listen(session, {
      onMessage: (text) => this.heard(decodeNotification(text), listener),
      onRestored: () => listener.restored(),
      onDisconnected: (error) => listener.disconnected(error, true),
      onWarning: (code, message) => listener.warning(code, message),
    })
    return async () => {
      if (this.listeners.get(session) === listener) this.listeners.delete(session)
      await end()
    }
  }

  async acquire(request: ClaimRequest): Promise<ClaimReply> {
    refuseReplicas(request.minReplicas)
    const { name, id } = request
    let holders: readonly string[] = []
    const acquire: Operation<ClaimReply> = (rules, nowMs, state) => {
      const reply = rules.acquire(request, nowMs)
      holders = sessionsOf(state)
      return reply
    }
    let reply = await this.change(name, acquire)
    // A claim that does not wait can't be told later that a holder is dead, so look now. Each round removes a holder; the bound is only for safety.
    for (let rounds = 0; isNo(reply) && rounds < 10 && (await this.engine.checkForExits(holders)); rounds += 1) {
      reply = await this.change(name, acquire)
    }
    if (reply.status === 'waiting') this.wait(id, holders)
    else this.behind.delete(id)
    const turnOver = this.turn.yieldIfExhausted()
    if (turnOver !== undefined) await turnOver
    return this.toMoments(reply)
  }

  async renew(
    name: string,
    id: string,
    ttlMs: number,
    holder?: HolderUpdate,
    minReplicas?: number,
    life?: OwnerBinding,
  ): Promise<RenewReply> {
    refuseReplicas(minReplicas)
    return this.toMoments(await this.change(name, (rules, nowMs) => rules.renew(id, ttlMs, nowMs, holder, life), true))
  }

  release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    this.behind.delete(id)
    const { keepMs = 0 } = options
    // The engine's time may be behind. The name is rather kept too long than too short.
    const kept = keepMs > 0 ? { ...options, keepMs: keepMs + this.engine.maxClockLagMs } : options
    return this.change(name, (rules, nowMs) => rules.release(id, kept, nowMs))
  }

  forceRelease(name: string, id?: string): Promise<number> {
    return this.change(name, (rules, nowMs) => rules.forceRelease(nowMs, id))
  }

  downgrade(name: string, id: string, fencingToken: number): Promise<DowngradeReply> {
    return this.change(name, (rules, nowMs) => rules.downgrade(id, fencingToken, nowMs))
  }

  forget(name: string, text?: string): Promise<boolean> {
    return this.change(name, (rules, nowMs) => rules.forget(nowMs, text))
  }

  async query(filter: StoreFilter): Promise<StoreSnapshot> {
    if (this.detectsProcessExit) await this.buryDead(filter)
    const found: StoreSnapshot = { held: [], pending: [] }
    const around = this.around([])
    await this.eachText(filter, ({ name, document: text }, { nowMs }) => {
      const { held, pending } = new LockStateMachine(name, decodeState(text, nowMs), around).inspect(nowMs)
      for (const holder of held) found.held.push(holder)
      for (const waiter of pending) found.pending.push(waiter)
    })
    return found
  }

  async close(): Promise<void> {
    this.closed = true
    this.behind.clear()
    await this.engine.close()
  }

  /** Frees what these sessions held, because their processes have ended, and wakes the claims here that waited for them. */
  private async ended(sessions: readonly string[], isFirst: boolean): Promise<void> {
    const gone = new Set(sessions)
    if (isFirst) {
      const names: string[] = []
      await this.eachText({}, ({ name, document: text }) => void (sessions.some((session) => text.includes(session)) && names.push(name)))
      await forEachYielding(names, (name) => this.change(name, (rules, nowMs) => rules.reapSessions(gone, nowMs)))
    }
    for (const [id, holders] of [...this.behind]) {
      if (holders.some((session) => gone.has(session))) this.listeners.get(getSessionId(id))?.changed(id)
    }
  }

  /** Frees the locks of ended processes, so that a query does not show them. */
  private async buryDead(filter: StoreFilter): Promise<void> {
    const holders: { name: string; sessions: readonly string[] }[] = []
    const all = new Set<string>()
    let isListening: DocumentPage['isListening'] = () => true
    await this.eachText(filter, ({ name, document: text }, listed) => {
      // Only the first line: waiters are in the second.
      const sessions = sessionsOf(decodeState(text.split('\n', 1)[0], listed.nowMs))
      holders.push({ name, sessions })
      for (const session of sessions) all.add(session)
      isListening = listed.isListening
    })
    await this.engine.checkForExits([...all])
    const left = holders.filter(({ sessions }) => !sessions.every(isListening))
    await forEachYielding(left, ({ name }) => this.change(name, () => undefined))
  }

  /** Goes through the texts of all names that are held or waited for, with pauses for other work of this process. */
  private async eachText(filter: StoreFilter, work: (one: DocumentPage['entries'][number], listed: DocumentPage) => void): Promise<void> {
    let from: string | undefined
    do {
      this.assertOpen()
      const listed = await this.engine.list(filter, HELD_MARKER, from)
      this.hasResponded = true
      await forEachYielding(listed.entries, (one) => work(one, listed))
      from = listed.nextCursor
      if (from !== undefined) await yieldToEventLoop()
    } while (from !== undefined)
  }

  /** @param holdersOnly the operation neither reads nor changes the queue */
  private async change<Result>(name: string, operate: Operation<Result>, holdersOnly = false): Promise<Result> {
    this.assertOpen()
    const result = await this.engine.update(name, (present) => this.step(name, present, operate), holdersOnly)
    this.hasResponded = true
    return result
  }

  private step<Result>(name: string, present: DocumentSnapshot, operate: Operation<Result>): DocumentUpdate<Result> {
    const { document: text, nowMs, minTokenMs = 0, isListening, isGuarded } = present
    const messages: SessionMessage[] = []
    const state = decodeState(text, nowMs)
    if (minTokenMs > nowMs) state.lastToken = Math.max(state.lastToken, toTokenTimeUs(minTokenMs))
    const before = sessionsOf(state)
    const [formerNext] = state.queue
    const former = state.holders.map(({ claim, expiresAtMs: endsMs }) => ({ id: claim.id, endsMs }))
    const rules = new LockStateMachine(name, state, this.around(messages, isListening, isGuarded))
    const gone = before.filter((session) => !isListening(session))
    if (gone.length > 0) rules.reapSessions(new Set(gone), nowMs)
    const result = operate(rules, nowMs, state)
    const holders = sessionsOf(state)
    const [next] = state.queue
    const hasMovedUp = formerNext !== undefined && next !== formerNext
    if (next !== undefined && holders.length > 0 && (hasMovedUp || holders.join() !== before.join())) {
      messages.push(messageTo({ type: 'holders', id: next.claim.id, sessions: holders }))
    }
    if (isGuarded && state.queue.length > 0) this.clock.after(GUARD_POLL_MS, () => this.moveOn(name))
    // Tokens are made from the time in microseconds. Where that never goes back, the last token need not be kept once the time has passed
    // it; 2 µs are for rounding.
    const endsMs = Math.max(rules.getStateExpiryMs(nowMs), (state.lastToken + 2) / 1_000)
    const after = this.engine.hasMonotonicClock && endsMs <= nowMs ? null : encodeState(state, nowMs, text)
    const rightUntilMs = Math.min(...former.filter(({ endsMs }) => endsMs > nowMs).map(({ endsMs }) => endsMs))
    const isInNewHands = !state.holders.some(({ claim }) => former.some(({ id }) => id === claim.id))
    const newToken = isInNewHands ? state.holders[0]?.fencingToken : undefined
    return {
      result,
      messages,
      expiresAtMs: endsMs,
      writeDeadlineMs: rightUntilMs,
      newToken,
      document: after === (text ?? null) ? undefined : after,
    }
  }

  /** Lets the queue move on, which a transaction that guarded the name had stopped. */
  private moveOn(name: string): void {
    if (!this.closed) this.change(name, (rules, nowMs) => rules.reapSessions(NOBODY, nowMs)).catch(() => undefined)
  }

  private around(messages: SessionMessage[], isListening: DocumentSnapshot['isListening'] = () => true, isGuarded = false): RulesContext {
    return {
      isGuarded,
      maxPollMultiplier: this.mostPatience,
      claimWindowMs: this.times.claimWindowMs,
      waiterTtlMs: this.times.waiterLifeMs,
      toEpochUs: toTokenTimeUs,
      getSession: getSessionId,
      isListening: (id) => isListening(getSessionId(id)),
      detectsExit: (session) => this.detectsProcessExit && isListening(session),
      notifyGranted: (id, grant) => void messages.push(messageTo({ type: 'granted', id, grant })),
      notifyChanged: (id) => void messages.push(messageTo({ type: 'changed', id })),
      notifyOthersWait: (id) => void messages.push(messageTo({ type: 'others wait', id })),
    }
  }

  /**
   * Without messages every waiter has to ask often. Where the end of a process is not seen, a waiter asks three times within
   * `waiterLifeMs`, or it would count as dead.
   */
  private get mostPatience(): number {
    if (!this.engine.canNotify) return 1
    return this.detectsProcessExit ? MOST_PATIENCE : Math.max(1, Math.floor(this.times.waiterLifeMs / this.times.checkEveryMs / 3))
  }

  private heard(news: SessionNotification | undefined, listener: SessionListener): void {
    if (news === undefined) return
    if (news.type === 'granted') listener.granted(news.id, this.toMoments(news.grant))
    else if (news.type === 'changed') listener.changed(news.id)
    else if (news.type === 'others wait') listener.othersWait(news.id)
    else if (news.type === 'holders' && this.behind.has(news.id)) this.wait(news.id, news.sessions, this.behind.get(news.id))
  }

  /** @param known holders that were heard of before. They stay until the next reply, because messages of two processes may overtake each other */
  private wait(id: string, holders: readonly string[], known: readonly string[] = []): void {
    if (!this.detectsProcessExit) return
    this.behind.set(id, [...known.filter((session) => !holders.includes(session)), ...holders])
    this.engine.watchSessions(holders)
  }

  /** Converts times of the engine to those of this process's clock, as callers expect them. */
  private toMoments<Reply extends object>(reply: Reply): Reply {
    const moments = { ...reply } as { validUntilMs?: number; nextEndMs?: number }
    if (moments.validUntilMs !== undefined) moments.validUntilMs = this.engine.toLocalTime(moments.validUntilMs)
    if (moments.nextEndMs !== undefined) moments.nextEndMs = this.engine.toLocalTime(moments.nextEndMs)
    return moments as Reply
  }

  private assertOpen(): void {
    if (this.closed) throw closedFailure()
  }
}

function messageTo(news: SessionNotification): SessionMessage {
  return { session: getSessionId(news.id), payload: encodeNotification(news) }
}

/** The sessions with whose processes the present grants end. */
function sessionsOf({ holders }: LockState): string[] {
  return holders.flatMap(({ session }) => session ?? [])
}

/** Whether the claim was refused because of others, and does not wait. */
function isNo({ status }: ClaimReply): boolean {
  return status === 'busy' || status === 'conflict'
}

function refuseReplicas(minReplicas = 0): void {
  if (minReplicas > 0) throw new OptionFailure('minReplicas', minReplicas, 'must be 0: this store has no replicas')
}
