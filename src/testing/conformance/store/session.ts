/** A session of the store suite. It claims locks and reacts to messages like a locksmith. */

import assert from 'node:assert/strict'
import type { ClaimReply, ClaimRequest, Grant, LockStore, SessionListener } from '../../../memory.js'
import type { StoreHarness } from './harness.js'

/** A pushed grant. */
export interface PushedGrant {
  readonly id: string
  readonly grant: Grant
  readonly atMs: number
}

export type ClaimOverrides = Partial<Omit<ClaimRequest, 'name'>>
export type GrantedReply = Extract<ClaimReply, { status: 'granted' }>
export type WaitingReply = Extract<ClaimReply, { status: 'waiting' }>

/** A claim with the reply that it got. */
export interface SentClaim<Reply> {
  readonly request: ClaimRequest
  readonly id: string
  readonly reply: Reply
}

/** How long to wait for something that must happen. */
export const WAIT_TIMEOUT_MS = 5_000

/** A lease that does not end during a case. */
export const LONG_LEASE_MS = 60_000

/** The machine was too slow: a lease ended before the case had checked what it wanted, so that its result proves nothing. */
export class TooSlowError extends Error {}

/** What a session needs from the lab. */
interface SessionFixture {
  readonly harness: StoreHarness
  readonly store: LockStore
  readonly names: Set<string>
  now(): number
  advance(ms: number): Promise<void>
  runBefore<T>(endMs: number, work: () => Promise<T>): Promise<T>
  pollUntil<T>(what: string, look: () => Promise<T | undefined | false>): Promise<T>
  waitFor<T>(what: string, look: () => T | undefined): Promise<T>
  getHolders(name: string): Promise<{ readonly id: string }[]>
}

let sessions = 0

export class TestSession implements SessionListener {
  readonly name = `session${(sessions++).toString(36)}`
  readonly grants: PushedGrant[] = []
  readonly changedIds: string[] = []
  /** The claims that have heard that others wait too. */
  readonly contendedIds: string[] = []
  unsubscribe: () => Promise<void> = async () => undefined
  private claims = 0
  private readonly requests = new Map<string, ClaimRequest>()
  private readonly sent = new Map<string, SentClaim<ClaimReply>>()
  /** When each claim was last sent. A grant that has not been heard of can only be newer. */
  private readonly askedAtMs = new Map<string, number>()
  /** The claims that were sent again before their pushed grants were heard. */
  private readonly impatient = new Set<string>()

  constructor(
    private readonly lab: SessionFixture,
    readonly store: LockStore,
  ) {}

  granted(id: string, grant: Grant): void {
    this.grants.push({ id, grant, atMs: this.lab.now() })
  }

  changed(id: string): void {
    this.changedIds.push(id)
  }

  othersWait(id: string): void {
    this.contendedIds.push(id)
  }

  restored(): void {}
  disconnected(): void {}
  warning(): void {}

  /** An exclusive claim with a long lease and a new id, unless `overrides` changes that. */
  createRequest(name: string, overrides: ClaimOverrides = {}): ClaimRequest {
    this.claims += 1
    const id = `${this.name}.${this.claims}`
    const usual = { mode: 'exclusive', permits: 1, limit: 0, ttlMs: LONG_LEASE_MS, priority: 0, ticket: 0, queue: true, info: '' } as const
    const request = { name, id, ...usual, ...overrides }
    this.lab.names.add(name)
    this.requests.set(request.id, request)
    this.askedAtMs.set(request.id, this.lab.now())
    return request
  }

  async claim(name: string, overrides?: ClaimOverrides): Promise<SentClaim<ClaimReply>> {
    return this.send(this.createRequest(name, overrides))
  }

  async send(request: ClaimRequest): Promise<SentClaim<ClaimReply>> {
    const claimed = { request, id: request.id, reply: await this.acquire(request) }
    this.sent.set(request.id, claimed)
    return claimed
  }

  /** Claims a name, which must be granted at once. */
  async claimGranted(name: string, overrides?: ClaimOverrides): Promise<SentClaim<GrantedReply>> {
    const { request, id, reply } = await this.claim(name, overrides)
    assert.equal(reply.status, 'granted', `the claim on ${JSON.stringify(name)}`)
    return { request, id, reply: reply as GrantedReply }
  }

  /** Claims a name, which must be taken, so that the claim waits. */
  async claimQueued(name: string, overrides?: ClaimOverrides): Promise<SentClaim<WaitingReply>> {
    const { request, id, reply } = await this.claim(name, overrides)
    assert.equal(reply.status, 'waiting', `the claim on ${JSON.stringify(name)}`)
    return { request, id, reply: reply as WaitingReply }
  }

  /** Sends the same request again, with its ticket, like a waiter. */
  async resend({ request, reply }: SentClaim<ClaimReply>): Promise<ClaimReply> {
    return this.acquire({ ...request, ticket: reply.status === 'waiting' ? reply.ticket : request.ticket })
  }

  /** Sends a claim again until it is granted, for grants that are not pushed. */
  async pollUntilGranted(claimed: SentClaim<WaitingReply>): Promise<GrantedReply> {
    return this.lab.pollUntil(`the grant of ${claimed.id}`, async () => {
      const reply = await this.resend(claimed)
      return reply.status === 'granted' && reply
    })
  }

  /** Waits for the pushed grant of a claim. */
  async waitForGrant(id: string): Promise<PushedGrant> {
    if (this.lab.harness.hintsOnly) await this.asksWhenTold(id)
    if (this.lab.harness.polls) await this.asksRegularly(id)
    return this.lab.waitFor(`the grant of ${id}`, () => {
      const heard = this.grants.find((one) => one.id === id)
      // A grant that arrives too late to be used is reported as `changed`.
      if (heard === undefined && this.changedIds.includes(id) && this.mayBeOver(id))
        throw new TooSlowError(`the grant of ${id} came too late`)
      return heard
    })
  }

  /** Waits for a grant that still has its claim window: sending the claim again in between would make it a whole lease. */
  async waitForPushedGrant(id: string): Promise<PushedGrant> {
    const heard = await this.waitForGrant(id)
    if (this.impatient.has(id)) throw new TooSlowError(`${id} was asked for before its grant came`)
    return heard
  }

  /** Waits for a pushed grant and renews it, like a waiter that enters. If it hears `changed` instead, it sends the claim again. */
  async acceptGrant(claimed: SentClaim<WaitingReply>): Promise<Grant> {
    const { id, request } = claimed
    if (this.lab.harness.hintsOnly) return (await this.waitForGrant(id)).grant
    if (this.lab.harness.polls) await this.asksRegularly(id)
    const heard = await this.lab.waitFor(`the grant of ${id}`, () => {
      return this.grants.find((one) => one.id === id) ?? this.changedIds.find((changed) => changed === id)
    })
    if (typeof heard === 'string') {
      const reply = await this.asksAsTold({ ...request, ticket: claimed.reply.ticket })
      assert.equal(reply.status, 'granted', `the claim ${id}, of which a change was told`)
      this.granted(id, reply as GrantedReply)
      return reply as GrantedReply
    }
    await this.lab.runBefore(heard.grant.validUntilMs, async () => {
      assert.equal((await this.store.renew(request.name, id, request.ttlMs)).status, 'held', `the pushed grant of ${id}`)
    })
    return heard.grant
  }

  /** Resolves when all earlier messages to this session have arrived. A later message proves that, because they arrive in order. */
  async drainNotifications(): Promise<void> {
    // Not from several nodes, so only time helps. A message takes about a thousandth of it.
    if (this.lab.harness.hintsOnly) return this.lab.advance(100)
    const name = `${this.name} heard all`
    const first = await this.claimGranted(name)
    const next = await this.claimQueued(name)
    await this.store.release(name, first.id)
    await this.waitForGrant(next.id)
    await this.store.release(name, next.id)
  }

  /** Those of the claims whose grants this session has heard of. */
  async getNotifiedIds(claims: readonly SentClaim<WaitingReply>[]): Promise<string[]> {
    await this.drainNotifications()
    const heard = this.lab.harness.hintsOnly ? await this.grantsHintedAt(claims) : this.grants.map((one) => one.id)
    return heard.filter((id) => claims.some((claim) => claim.id === id))
  }

  /** Of hints, only those for claims that hold the lock count. Their order means nothing. */
  private async grantsHintedAt(claims: readonly SentClaim<WaitingReply>[]): Promise<string[]> {
    const names = new Set(claims.map(({ request }) => request.name))
    const held = (await Promise.all([...names].map((name) => this.lab.getHolders(name)))).flat()
    return claims.map(({ id }) => id).filter((id) => this.changedIds.includes(id) && held.some((one) => one.id === id))
  }

  /** Sends the claim again regularly, like a waiter whose message may have been lost. */
  private async asksRegularly(id: string): Promise<void> {
    const request = this.requests.get(id) as ClaimRequest
    const reply = this.sent.get(id)?.reply
    const heard = () => this.grants.some((one) => one.id === id)
    for (let asked = 0; !heard() && asked < WAIT_TIMEOUT_MS / this.lab.store.checkEveryMs; asked++) {
      const untilMs = this.lab.now() + this.lab.store.checkEveryMs
      while (!heard() && this.lab.now() < untilMs) await this.lab.advance(1)
      if (heard()) return
      const ticket = reply?.status === 'waiting' ? reply.ticket : request.ticket
      this.impatient.add(id)
      const again = await this.acquire({ ...request, ticket })
      if (again.status === 'granted') this.granted(id, again)
    }
  }

  /** Sends the claim again at each hint, for stores that send no grants. */
  private async asksWhenTold(id: string): Promise<void> {
    const request = this.requests.get(id) as ClaimRequest
    for (let asked = 0; !this.grants.some((heard) => heard.id === id); ) {
      const told = () => this.changedIds.filter((one) => one === id).length
      asked = await this.lab.waitFor(`the hint to ${id}`, () => (told() > asked ? told() : undefined))
      const reply = await this.asksAsTold(request)
      if (reply.status === 'granted') this.granted(id, reply)
    }
  }

  /** Sends the claim after a hint. If that took long, the grant may have gone to the next waiter already. */
  private async asksAsTold(request: ClaimRequest): Promise<ClaimReply> {
    const { id } = request
    const isLate = this.mayBeOver(id)
    const reply = await this.acquire(request)
    if (reply.status !== 'granted' && (isLate || this.mayBeOver(id))) throw new TooSlowError(`the turn of ${id} had passed when it asked`)
    return reply
  }

  /** Whether a grant since the last request may have ended. Half of its time is enough, because its end is estimated with caution. */
  private mayBeOver(id: string): boolean {
    const { ttlMs } = this.requests.get(id) as ClaimRequest
    const sinceMs = this.askedAtMs.get(id) as number
    return this.lab.now() - sinceMs >= Math.min(this.store.claimWindowMs, ttlMs) / 2 - 1
  }

  private acquire(request: ClaimRequest): Promise<ClaimReply> {
    this.askedAtMs.set(request.id, this.lab.now())
    return this.store.acquire(request)
  }
}
