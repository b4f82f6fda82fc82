/**
 * A store on any engine that keeps a text for each name and changes it atomically. It reads the state of a name, applies `../rules/`, and
 * writes it back.
 */

import { sessionOf } from '../../util/claim-id.js'
import type { Clock } from '../../util/clock.js'
import { forEachInSlices, nextTurn, SharedTurn } from '../../util/slices.js'
import { GUARDED_MS, NameRules } from '../rules/name-rules.js'
import type { NameState } from '../rules/name-state.js'
import type { Surroundings } from '../rules/surroundings.js'
import {
  type ClaimReply,
  type ClaimRequest,
  closedFailure,
  type DowngradeReply,
  type Life,
  type LockStore,
  OptionFailure,
  type ReleaseOptions,
  type ReleaseReply,
  type RenewReply,
  type SessionListener,
  type StoreFailure,
  type StoreFilter,
  type StoreOverview,
  type Successor,
} from '../store.js'
import { tokenTimeUs } from '../token-time.js'
import type { Change, Ended, Engine, Listed, Message, Present } from './engine.js'
import { decodeNotification, encodeNotification, type News } from './notification-codec.js'
import { HELD_MARK, readState, writeState } from './state-text.js'

/** See `MemoryStoreOptions`, which has the same times. */
export interface DocumentStoreTimes {
  readonly claimWindowMs: number
  readonly checkEveryMs: number
  readonly waiterLifeMs: number
}

/** How often waiters ask if no messages arrive. */
const UNWOKEN_MS = 200
/** See {@link Surroundings.mostPatience}. */
const MOST_PATIENCE = 60
const NOBODY: ReadonlySet<string> = new Set()

/** A step of the rules on the state of a name. */
type Operation<Result> = (rules: NameRules, nowMs: number, state: NameState) => Result

export class DocumentStore implements LockStore {
  readonly claimWindowMs: number
  readonly knowsDeath: boolean
  readonly guardRow: LockStore['guardRow']
  hasAnswered = false
  private readonly engine: Engine
  private readonly listeners = new Map<string, SessionListener>()
  private readonly turn = new SharedTurn()
  /** The waiting claims of this process, each with the sessions that may hold its lock. They are woken here when one of those ends. */
  private readonly behind = new Map<string, readonly string[]>()
  private closed = false

  constructor(
    open: (ended: Ended) => Engine,
    readonly clock: Clock,
    private readonly times: DocumentStoreTimes,
  ) {
    this.engine = open((sessions, isFirst) => this.ended(sessions, isFirst))
    this.knowsDeath = this.engine.knowsDeath
    this.guardRow = this.engine.guardRow
    this.claimWindowMs = times.claimWindowMs
  }

  get checkEveryMs(): number {
    return this.engine.canWake ? this.times.checkEveryMs : Math.min(UNWOKEN_MS, this.times.checkEveryMs)
  }

  get problem(): StoreFailure | undefined {
    return this.engine.problem
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.assertOpen()
    this.listeners.set(session, listener)
    const end = await this.engine.listen(session, {
      heard: (text) => this.heard(decodeNotification(text), listener),
      restored: () => listener.restored(),
      disconnected: (error) => listener.disconnected(error, true),
      warning: (code, message) => listener.warning(code, message),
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
    for (let rounds = 0; isNo(reply) && rounds < 10 && (await this.engine.haveEnded(holders)); rounds += 1) {
      reply = await this.change(name, acquire)
    }
    if (reply.status === 'waiting') this.wait(id, holders)
    else this.behind.delete(id)
    const turnOver = this.turn.over()
    if (turnOver !== undefined) await turnOver
    return this.toMoments(reply)
  }

  async renew(name: string, id: string, ttlMs: number, holder?: Successor, minReplicas?: number, life?: Life): Promise<RenewReply> {
    refuseReplicas(minReplicas)
    return this.toMoments(await this.change(name, (rules, nowMs) => rules.renew(id, ttlMs, nowMs, holder, life), true))
  }

  release(name: string, id: string, options: ReleaseOptions = {}): Promise<ReleaseReply> {
    this.behind.delete(id)
    const { keepMs = 0 } = options
    // The engine's time may be behind. The name is rather kept too long than too short.
    const kept = keepMs > 0 ? { ...options, keepMs: keepMs + this.engine.behindMs } : options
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

  async query(filter: StoreFilter): Promise<StoreOverview> {
    if (this.knowsDeath) await this.buryDead(filter)
    const found: StoreOverview = { held: [], pending: [] }
    const around = this.around([])
    await this.eachText(filter, ({ name, text }, { nowMs }) => {
      const { held, pending } = new NameRules(name, readState(text, nowMs), around).inspect(nowMs)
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
      await this.eachText({}, ({ name, text }) => void (sessions.some((session) => text.includes(session)) && names.push(name)))
      await forEachInSlices(names, (name) => this.change(name, (rules, nowMs) => rules.bury(gone, nowMs)))
    }
    for (const [id, holders] of [...this.behind]) {
      if (holders.some((session) => gone.has(session))) this.listeners.get(sessionOf(id))?.changed(id)
    }
  }

  /** Frees the locks of ended processes, so that a query does not show them. */
  private async buryDead(filter: StoreFilter): Promise<void> {
    const holders: { name: string; sessions: readonly string[] }[] = []
    const all = new Set<string>()
    let isListening: Listed['isListening'] = () => true
    await this.eachText(filter, ({ name, text }, listed) => {
      // Only the first line: waiters are in the second.
      const sessions = sessionsOf(readState(text.split('\n', 1)[0], listed.nowMs))
      holders.push({ name, sessions })
      for (const session of sessions) all.add(session)
      isListening = listed.isListening
    })
    await this.engine.haveEnded([...all])
    const left = holders.filter(({ sessions }) => !sessions.every(isListening))
    await forEachInSlices(left, ({ name }) => this.change(name, () => undefined))
  }

  /** Goes through the texts of all names that are held or waited for, with pauses for other work of this process. */
  private async eachText(filter: StoreFilter, work: (one: Listed['texts'][number], listed: Listed) => void): Promise<void> {
    let from: string | undefined
    do {
      this.assertOpen()
      const listed = await this.engine.list(filter, HELD_MARK, from)
      this.hasAnswered = true
      await forEachInSlices(listed.texts, (one) => work(one, listed))
      from = listed.next
      if (from !== undefined) await nextTurn()
    } while (from !== undefined)
  }

  /** @param holdersOnly the operation neither reads nor changes the queue */
  private async change<Result>(name: string, operate: Operation<Result>, holdersOnly = false): Promise<Result> {
    this.assertOpen()
    const result = await this.engine.change(name, (present) => this.step(name, present, operate), holdersOnly)
    this.hasAnswered = true
    return result
  }

  private step<Result>(name: string, present: Present, operate: Operation<Result>): Change<Result> {
    const { text, nowMs, minTokenMs = 0, isListening, isGuarded } = present
    const messages: Message[] = []
    const state = readState(text, nowMs)
    if (minTokenMs > nowMs) state.lastToken = Math.max(state.lastToken, tokenTimeUs(minTokenMs))
    const before = sessionsOf(state)
    const [formerNext] = state.queue
    const former = state.holders.map(({ claim, endsMs }) => ({ id: claim.id, endsMs }))
    const rules = new NameRules(name, state, this.around(messages, isListening, isGuarded))
    const gone = before.filter((session) => !isListening(session))
    if (gone.length > 0) rules.bury(new Set(gone), nowMs)
    const result = operate(rules, nowMs, state)
    const holders = sessionsOf(state)
    const [next] = state.queue
    const hasMovedUp = formerNext !== undefined && next !== formerNext
    if (next !== undefined && holders.length > 0 && (hasMovedUp || holders.join() !== before.join())) {
      messages.push(messageTo({ is: 'holders', id: next.claim.id, sessions: holders }))
    }
    if (isGuarded && state.queue.length > 0) this.clock.after(GUARDED_MS, () => this.moveOn(name))
    // Tokens are made from the time in microseconds. Where that never goes back, the last token need not be kept once the time has passed
    // it; 2 µs are for rounding.
    const endsMs = Math.max(rules.endsMs(nowMs), (state.lastToken + 2) / 1_000)
    const after = this.engine.isSteady && endsMs <= nowMs ? null : writeState(state, nowMs, text)
    const rightUntilMs = Math.min(...former.filter(({ endsMs }) => endsMs > nowMs).map(({ endsMs }) => endsMs))
    const isInNewHands = !state.holders.some(({ claim }) => former.some(({ id }) => id === claim.id))
    const newToken = isInNewHands ? state.holders[0]?.fencingToken : undefined
    return { result, messages, endsMs, rightUntilMs, newToken, text: after === (text ?? null) ? undefined : after }
  }

  /** Lets the queue move on, which a transaction that guarded the name had stopped. */
  private moveOn(name: string): void {
    if (!this.closed) this.change(name, (rules, nowMs) => rules.bury(NOBODY, nowMs)).catch(() => undefined)
  }

  private around(messages: Message[], isListening: Present['isListening'] = () => true, isGuarded = false): Surroundings {
    return {
      isGuarded,
      mostPatience: this.mostPatience,
      claimWindowMs: this.times.claimWindowMs,
      waiterLifeMs: this.times.waiterLifeMs,
      microseconds: tokenTimeUs,
      sessionOf,
      isListening: (id) => isListening(sessionOf(id)),
      sees: (session) => this.knowsDeath && isListening(session),
      tellGranted: (id, grant) => void messages.push(messageTo({ is: 'granted', id, grant })),
      tellChanged: (id) => void messages.push(messageTo({ is: 'changed', id })),
      tellOthersWait: (id) => void messages.push(messageTo({ is: 'others wait', id })),
    }
  }

  /**
   * Without messages every waiter has to ask often. Where the end of a process is not seen, a waiter asks three times within
   * `waiterLifeMs`, or it would count as dead.
   */
  private get mostPatience(): number {
    if (!this.engine.canWake) return 1
    return this.knowsDeath ? MOST_PATIENCE : Math.max(1, Math.floor(this.times.waiterLifeMs / this.times.checkEveryMs / 3))
  }

  private heard(news: News | undefined, listener: SessionListener): void {
    if (news === undefined) return
    if (news.is === 'granted') listener.granted(news.id, this.toMoments(news.grant))
    else if (news.is === 'changed') listener.changed(news.id)
    else if (news.is === 'others wait') listener.othersWait(news.id)
    else if (news.is === 'holders' && this.behind.has(news.id)) this.wait(news.id, news.sessions, this.behind.get(news.id))
  }

  /** @param known holders that were heard of before. They stay until the next reply, because messages of two processes may overtake each other */
  private wait(id: string, holders: readonly string[], known: readonly string[] = []): void {
    if (!this.knowsDeath) return
    this.behind.set(id, [...known.filter((session) => !holders.includes(session)), ...holders])
    this.engine.watch(holders)
  }

  /** Converts times of the engine to those of this process's clock, as callers expect them. */
  private toMoments<Reply extends object>(reply: Reply): Reply {
    const moments = { ...reply } as { validUntilMs?: number; nextEndMs?: number }
    if (moments.validUntilMs !== undefined) moments.validUntilMs = this.engine.momentOf(moments.validUntilMs)
    if (moments.nextEndMs !== undefined) moments.nextEndMs = this.engine.momentOf(moments.nextEndMs)
    return moments as Reply
  }

  private assertOpen(): void {
    if (this.closed) throw closedFailure()
  }
}

function messageTo(news: News): Message {
  return { session: sessionOf(news.id), text: encodeNotification(news) }
}

/** The sessions with whose processes the present grants end. */
function sessionsOf({ holders }: NameState): string[] {
  return holders.flatMap(({ session }) => session ?? [])
}

/** Whether the claim was refused because of others, and does not wait. */
function isNo({ status }: ClaimReply): boolean {
  return status === 'busy' || status === 'conflict'
}

function refuseReplicas(minReplicas = 0): void {
  if (minReplicas > 0) throw new OptionFailure('minReplicas', minReplicas, 'must be 0: this store has no replicas')
}
