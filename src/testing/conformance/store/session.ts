/** The client side of the store suite: a session that sends claims and reacts to notifications as a `Locksmith` would. */

import assert from 'node:assert/strict'
import type { ClaimReply, ClaimRequest, Grant, LockStore, SessionListener } from '../../../memory.js'
import type { StoreHarness } from './harness.js'

/** A grant that the store delivered as a notification. */
export interface PushedGrant {
  readonly id: string
  readonly grant: Grant
  readonly atMs: number
}

export type ClaimOverrides = Partial<Omit<ClaimRequest, 'name'>>
export type GrantedReply = Extract<ClaimReply, { status: 'granted' }>
export type WaitingReply = Extract<ClaimReply, { status: 'waiting' }>

/** A claim and the store's reply to it. */
export interface SentClaim<Reply> {
  readonly request: ClaimRequest
  readonly id: string
  readonly reply: Reply
}

/** The timeout for an event that must occur. */
export const WAIT_TIMEOUT_MS = 5_000

/** A lease that outlasts any case. */
export const LONG_LEASE_MS = 60_000

const DEFAULTS = { mode: 'exclusive', permits: 1, limit: 0, ttlMs: LONG_LEASE_MS, priority: 0, ticket: 0, queue: true, info: '' } as const

/** A lease expired before the case had finished its checks, so the result is inconclusive. The case is retried with longer leases. */
export class TooSlowError extends Error {}

/** The members of `StoreFixture` that a session uses. */
interface SessionFixture {
  readonly harness: StoreHarness
  readonly store: LockStore
  readonly names: Set<string>
  now(): number
  advance(ms: number): Promise<void>
  runBefore<T>(deadlineMs: number, work: () => Promise<T>): Promise<T>
  pollUntil<T>(description: string, check: () => Promise<T | undefined | false>): Promise<T>
  waitFor<T>(description: string, check: () => T | undefined): Promise<T>
  getHolders(name: string): Promise<{ readonly id: string }[]>
}

let sessionCount = 0

export class TestSession implements SessionListener {
  readonly name = `session${(sessionCount++).toString(36)}`
  readonly grants: PushedGrant[] = []
  readonly changedIds: string[] = []
  /** The ids of the claims that received `othersWait`. */
  readonly contendedIds: string[] = []
  unsubscribe: () => Promise<void> = async () => undefined
  private claimCount = 0
  private readonly requests = new Map<string, ClaimRequest>()
  private readonly sentClaims = new Map<string, SentClaim<ClaimReply>>()
  /** When each claim was last sent. A grant that has not been received yet cannot be older than that. */
  private readonly sentAtMs = new Map<string, number>()
  /** The ids of the claims that were resent before their pushed grant arrived. */
  private readonly polledIds = new Set<string>()

  constructor(
    private readonly fixture: SessionFixture,
    readonly store: LockStore,
  ) {}

  granted(id: string, grant: Grant): void {
    this.grants.push({ id, grant, atMs: this.fixture.now() })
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

  /** Creates a request with a new id. By default it is exclusive and has a long lease. */
  createRequest(name: string, overrides: ClaimOverrides = {}): ClaimRequest {
    this.claimCount += 1
    const id = `${this.name}.${this.claimCount}`
    const request = { name, id, ...DEFAULTS, ...overrides }
    this.fixture.names.add(name)
    this.requests.set(request.id, request)
    this.sentAtMs.set(request.id, this.fixture.now())
    return request
  }

  async claim(name: string, overrides?: ClaimOverrides): Promise<SentClaim<ClaimReply>> {
    return this.send(this.createRequest(name, overrides))
  }

  async send(request: ClaimRequest): Promise<SentClaim<ClaimReply>> {
    const claim = { request, id: request.id, reply: await this.acquire(request) }
    this.sentClaims.set(request.id, claim)
    return claim
  }

  /** Sends a claim and asserts that it is granted immediately. */
  async claimGranted(name: string, overrides?: ClaimOverrides): Promise<SentClaim<GrantedReply>> {
    const { request, id, reply } = await this.claim(name, overrides)
    assert.equal(reply.status, 'granted', `the claim on ${JSON.stringify(name)} must be granted, but is ${reply.status}`)
    return { request, id, reply: reply as GrantedReply }
  }

  /** Sends a claim and asserts that it is queued. */
  async claimQueued(name: string, overrides?: ClaimOverrides): Promise<SentClaim<WaitingReply>> {
    const { request, id, reply } = await this.claim(name, overrides)
    assert.equal(reply.status, 'waiting', `the claim on ${JSON.stringify(name)} must be queued, but is ${reply.status}`)
    return { request, id, reply: reply as WaitingReply }
  }

  /** Sends a try-acquire (`queue: false`) and asserts that the reply is `busy`. */
  async claimBusy(name: string, overrides?: ClaimOverrides, message?: string): Promise<void> {
    const { reply } = await this.claim(name, { ...overrides, queue: false })
    assert.equal(reply.status, 'busy', message ?? `the claim on ${JSON.stringify(name)} must be busy, but is ${reply.status}`)
  }

  /** Resends a request with its ticket, as a waiter does. */
  async resend({ request, reply }: SentClaim<ClaimReply>): Promise<ClaimReply> {
    return this.acquire({ ...request, ticket: reply.status === 'waiting' ? reply.ticket : request.ticket })
  }

  /** Resends a claim until it is granted. For grants that are not pushed. */
  async pollUntilGranted(claim: SentClaim<WaitingReply>): Promise<GrantedReply> {
    return this.fixture.pollUntil(`the grant of ${claim.id}`, async () => {
      const reply = await this.resend(claim)
      return reply.status === 'granted' && reply
    })
  }

  /** Waits for the pushed grant of a claim. */
  async waitForGrant(id: string): Promise<PushedGrant> {
    if (this.fixture.harness.hintsOnly) await this.resendOnHints(id)
    if (this.fixture.harness.polls) await this.pollForGrant(id)
    return this.fixture.waitFor(`the grant of ${id}`, () => {
      const pushed = this.grants.find((grant) => grant.id === id)
      // The store reports a grant that arrives too late to be used as `changed`.
      if (pushed === undefined && this.changedIds.includes(id) && this.mayHaveExpired(id))
        throw new TooSlowError(`the grant of ${id} arrived too late`)
      return pushed
    })
  }

  /** Waits for a grant that is still in its claim window. Resending the claim in the meantime would extend it to a full lease. */
  async waitForPushedGrant(id: string): Promise<PushedGrant> {
    const pushed = await this.waitForGrant(id)
    if (this.polledIds.has(id)) throw new TooSlowError(`${id} was resent before its grant arrived`)
    return pushed
  }

  /**
   * Waits for a pushed grant and confirms it with a renewal, as a waiter does. On `changed`, resends the claim instead.
   *
   * @param allowsHints a `changed` may precede the grant, for example to announce that a lease ahead of the claim ends soon
   */
  async acceptGrant(claim: SentClaim<WaitingReply>, allowsHints = false): Promise<Grant> {
    const { id, request } = claim
    const resentGrant = (this.fixture.harness.hintsOnly || allowsHints) && (await this.resendOnHints(id))
    if (resentGrant) return resentGrant
    if (this.fixture.harness.polls) await this.pollForGrant(id)
    const notification = await this.fixture.waitFor(`the grant of ${id}`, () => {
      return this.grants.find((grant) => grant.id === id) ?? this.changedIds.find((changedId) => changedId === id)
    })
    if (typeof notification === 'string') {
      const reply = await this.resendAfterHint({ ...request, ticket: claim.reply.ticket })
      assert.equal(reply.status, 'granted', `claim ${id} must be granted after its changed() notification`)
      this.granted(id, reply as GrantedReply)
      return reply as GrantedReply
    }
    await this.fixture.runBefore(notification.grant.validUntilMs, async () => {
      assert.equal((await this.store.renew(request.name, id, request.ttlMs)).status, 'held', `the grant of ${id} must be renewable`)
    })
    return notification.grant
  }

  /** Resolves when all earlier notifications to this session have arrived. They arrive in order, so it triggers one more and awaits it. */
  async drainNotifications(): Promise<void> {
    // Notifications from different nodes are unordered, so sleep instead. Delivery takes about a thousandth of this time.
    if (this.fixture.harness.hintsOnly) return this.fixture.advance(100)
    const name = `${this.name} drain`
    const first = await this.claimGranted(name)
    const next = await this.claimQueued(name)
    await this.store.release(name, first.id)
    await this.waitForGrant(next.id)
    await this.store.release(name, next.id)
  }

  /** Returns the ids of those `claims` whose grant this session was notified of. */
  async getNotifiedIds(claims: readonly SentClaim<WaitingReply>[]): Promise<string[]> {
    await this.drainNotifications()
    const notifiedIds = this.fixture.harness.hintsOnly ? await this.getHintedHolderIds(claims) : this.grants.map((grant) => grant.id)
    return notifiedIds.filter((id) => claims.some((claim) => claim.id === id))
  }

  /** A hint counts as a grant notification only if its claim holds the lock. The order of hints is not significant. */
  private async getHintedHolderIds(claims: readonly SentClaim<WaitingReply>[]): Promise<string[]> {
    const names = new Set(claims.map(({ request }) => request.name))
    const held = (await Promise.all([...names].map((name) => this.fixture.getHolders(name)))).flat()
    const notifiedIds = [...this.changedIds, ...this.grants.map(({ id }) => id)]
    return claims.map(({ id }) => id).filter((id) => notifiedIds.includes(id) && held.some((holder) => holder.id === id))
  }

  /** Resends the claim every `checkEveryMs`, as a waiter does in case a notification was lost. */
  private async pollForGrant(id: string): Promise<void> {
    const request = this.requests.get(id) as ClaimRequest
    const reply = this.sentClaims.get(id)?.reply
    const hasGrant = () => this.grants.some((grant) => grant.id === id)
    for (let polls = 0; !hasGrant() && polls < WAIT_TIMEOUT_MS / this.fixture.store.checkEveryMs; polls++) {
      const untilMs = this.fixture.now() + this.fixture.store.checkEveryMs
      while (!hasGrant() && this.fixture.now() < untilMs) await this.fixture.advance(1)
      if (hasGrant()) return
      const ticket = reply?.status === 'waiting' ? reply.ticket : request.ticket
      this.polledIds.add(id)
      const pollReply = await this.acquire({ ...request, ticket })
      if (pollReply.status === 'granted') this.granted(id, pollReply)
    }
  }

  /** Resends the claim after each hint. Resolves to undefined if the grant arrives otherwise: a store may push it to its own sessions. */
  private async resendOnHints(id: string): Promise<Grant | undefined> {
    const countHints = () => this.changedIds.filter((changedId) => changedId === id).length
    const hasGrant = () => this.grants.some((pushed) => pushed.id === id)
    for (let handledHints = 0; ; ) {
      handledHints = await this.fixture.waitFor(`a hint for ${id}`, () =>
        hasGrant() || countHints() > handledHints ? countHints() : undefined,
      )
      if (hasGrant()) return undefined
      const reply = await this.resendAfterHint(this.requests.get(id) as ClaimRequest)
      if (reply.status !== 'granted') continue
      this.granted(id, reply)
      return reply
    }
  }

  /** Resends the claim after one hint. If that took too long, the lock may already have gone to the next waiter. */
  private async resendAfterHint(request: ClaimRequest): Promise<ClaimReply> {
    const { id } = request
    const isLate = this.mayHaveExpired(id)
    const reply = await this.acquire(request)
    if (reply.status !== 'granted' && (isLate || this.mayHaveExpired(id))) throw new TooSlowError(`${id} was resent after its claim window`)
    return reply
  }

  /** Whether a grant made since the last request may have expired. Half its duration suffices: expiry estimates are conservative. */
  private mayHaveExpired(id: string): boolean {
    const { ttlMs } = this.requests.get(id) as ClaimRequest
    const sinceMs = this.sentAtMs.get(id) as number
    return this.fixture.now() - sinceMs >= Math.min(this.store.claimWindowMs, ttlMs) / 2 - 1
  }

  private acquire(request: ClaimRequest): Promise<ClaimReply> {
    this.sentAtMs.set(request.id, this.fixture.now())
    return this.store.acquire(request)
  }
}
