/** The fixture that each case of the store suite receives: the store under test, sessions, control over time, and shared assertions. */

import assert from 'node:assert/strict'
import type { HolderRecord, LockStore, WaiterRecord } from '../../../memory.js'
import { monotonicMs, setImmediate } from '../../../util/time/native-timers.js'
import { CLOCK_ERROR_MS, delay, MAX_CLOCK_DRIFT } from '../time.js'
import type { StoreHarness, StoreUnderTest } from './harness.js'
import { type GrantedReply, type SentClaim, TestSession, TooSlowError, WAIT_TIMEOUT_MS } from './session.js'

/** With a fake clock, the number of event loop ticks after which an expected event counts as missing. */
const MAX_WAIT_TICKS = 50

export class StoreFixture {
  /** Set by a case that closes its store. */
  closedByCase = false
  private clockOffsetMs = 0
  /** Every lock name that the case has claimed. */
  readonly names = new Set<string>()
  private readonly startedAtMs: number
  /** The total time that the case has spent in `advance`. */
  private advancedMs = 0
  private readonly unsubscribers: (() => Promise<void>)[] = []

  constructor(
    private readonly underTest: StoreUnderTest,
    readonly harness: StoreHarness,
    /** The factor that `scaleLeaseMs` applies. */
    private readonly leaseScale = 1,
  ) {
    this.startedAtMs = this.now()
  }

  get store(): LockStore {
    return this.underTest.store
  }

  /** A second store for the same locks, which simulates another process. */
  get peer(): LockStore {
    return this.underTest.peer ?? this.underTest.store
  }

  /** A slow store is configured with a longer claim window, and gets more time. */
  private get waitTimeoutMs(): number {
    return Math.max(WAIT_TIMEOUT_MS, 12 * this.store.claimWindowMs)
  }

  now(): number {
    // biome-ignore lint/style/noRestrictedGlobals: the default clock of a store
    return (this.store.clock ?? performance).now()
  }

  /** Opens a session that is subscribed to notifications. */
  async openSession(store = this.store): Promise<TestSession> {
    const session = new TestSession(this, store)
    const unsubscribe = await store.listen(session.name, session)
    session.unsubscribe = unsubscribe
    this.unsubscribers.push(unsubscribe)
    return session
  }

  /** Opens one session on `store` and one on `peer`. */
  async openSessionPair(): Promise<[TestSession, TestSession]> {
    return [await this.openSession(), await this.openSession(this.peer)]
  }

  /** Removes the holders and waiters that the case left behind, and asserts that the store is then empty. */
  async clear(): Promise<void> {
    if (this.closedByCase) return
    const { held, pending } = await this.peer.query({})
    for (const { name, id } of pending) await this.peer.release(name, id, { withdraw: true })
    for (const name of new Set(held.map((holder) => holder.name))) await this.peer.forceRelease(name)
    assert.deepEqual(await this.peer.query({}), { held: [], pending: [] }, 'the store must be empty after all claims are released')
  }

  /** Cleans up after an aborted case, whose leases may have expired without the store noticing. */
  async clearAfterAbort(): Promise<void> {
    for (const name of this.names) await this.peer.forceRelease(name)
    await this.clear()
  }

  async close(): Promise<void> {
    try {
      if (this.clockOffsetMs !== 0) await this.setClock(0)
      for (const unsubscribe of this.unsubscribers) await unsubscribe().catch(() => undefined)
    } finally {
      await this.underTest.close()
    }
  }

  /** Waits until at least `ms` have elapsed on the store's clock. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.now() + ms
    this.advancedMs += ms
    if (this.underTest.advance) await this.underTest.advance(ms)
    // A timer may fire slightly early.
    while (this.now() < untilMs) await delay(Math.max(1, untilMs - this.now()))
  }

  /** Waits until a period of `ms` that the store has started must have ended, even if it is too long by {@link requestsMs}. */
  outlast(ms: number): Promise<void> {
    return this.advance(Math.ceil(ms + this.requestsMs) + 20)
  }

  /**
   * Waits until a pushed grant must be limited to the claim window. For a twentieth of that window after a waiter's request, a store may
   * assume that the waiter is alive, and push the full lease.
   */
  async ageWaiters(): Promise<void> {
    await this.advance(Math.ceil(this.store.claimWindowMs / 20) + CLOCK_ERROR_MS)
  }

  /** The time spent in requests. A store that estimates the server's clock from earlier replies can be off by their round-trip time. */
  get requestsMs(): number {
    return Math.max(0, this.now() - this.startedAtMs - this.advancedMs)
  }

  /** Asserts that a reported lease lasts at least until `minMs`, with a tolerance of {@link requestsMs}. */
  assertValidUntil(validUntilMs: number, minMs: number, message: string): void {
    assert.ok(validUntilMs >= minMs - this.requestsMs, `${message}, but it is ${minMs - validUntilMs} ms too short`)
  }

  /** Offsets the server's wall clock. `close` resets it. */
  async setClock(aheadMs: number): Promise<void> {
    this.clockOffsetMs = aheadMs
    await this.harness.setClock?.(aheadMs)
  }

  /** Runs `work` while the server is out of memory, and asserts that the store does not reject it. */
  async withFullMemory<T>(work: () => Promise<T>): Promise<T> {
    const freeMemory = await this.harness.fillMemory?.()
    try {
      return await assertNotRefused(work)
    } finally {
      await freeMemory?.()
    }
  }

  /** Returns the duration for a lease that must expire during the case. It is longer on a slow machine. */
  scaleLeaseMs(ms: number): number {
    return ms * this.leaseScale
  }

  /** Runs `work`, which must finish before a lease expires at `deadlineMs`. Otherwise it is inconclusive, and throws a TooSlowError. */
  async runBefore<T>(deadlineMs: number, work: () => Promise<T>): Promise<T> {
    const promise = work()
    await promise.catch(() => undefined)
    if (this.now() >= deadlineMs)
      throw new TooSlowError(`the store or the machine is too slow: a step finished ${this.now() - deadlineMs} ms after a lease expired`)
    return promise
  }

  /** Advances the clock in steps until `check` returns a value other than `undefined` or `false`. */
  async pollUntil<T>(description: string, check: () => Promise<T | undefined | false> | T | undefined | false, stepMs = 5): Promise<T> {
    const deadlineMs = this.now() + this.waitTimeoutMs
    for (;;) {
      const result = await check()
      if (result !== undefined && result !== false) return result
      assert.ok(this.now() < deadlineMs, `timed out after ${this.waitTimeoutMs} ms waiting for ${description}`)
      await this.advance(stepMs)
    }
  }

  /** Waits for an event that does not depend on the store's clock advancing. */
  async waitFor<T>(description: string, check: () => T | undefined): Promise<T> {
    const deadlineMs = monotonicMs() + this.waitTimeoutMs
    for (let tick = 0; ; tick++) {
      const result = check()
      if (result !== undefined) return result
      const hasTimeLeft = this.underTest.advance ? tick < MAX_WAIT_TICKS : monotonicMs() < deadlineMs
      assert.ok(hasTimeLeft, `timed out waiting for ${description}`)
      await (this.underTest.advance ? new Promise((resolve) => setImmediate(resolve)) : delay(1))
    }
  }

  async getHolders(name: string): Promise<HolderRecord[]> {
    return (await this.peer.query({ name })).held
  }

  async getWaiters(name: string): Promise<WaiterRecord[]> {
    return (await this.peer.query({ name })).pending
  }

  async getHolderIds(name: string): Promise<string[]> {
    return (await this.getHolders(name)).map(({ id }) => id)
  }

  async getHolderTokens(name: string): Promise<number[]> {
    return (await this.getHolders(name)).map(({ fencingToken }) => fencingToken)
  }

  async getWaiterIds(name: string): Promise<string[]> {
    return (await this.getWaiters(name)).map(({ id }) => id)
  }

  /** Asserts that the lock has no holders or waiters, and that a new claim is granted immediately. */
  async assertFree(name: string): Promise<void> {
    assert.deepEqual(await this.peer.query({ name }), { held: [], pending: [] }, 'the lock must have no holders or waiters')
    const other = await this.openSession(this.peer)
    const { id } = await other.claimGranted(name)
    assert.equal((await this.peer.release(name, id)).status, 'released')
  }

  /** Asserts that the lock is held: a try-acquire from another session replies `busy`. */
  async assertHeld(name: string): Promise<void> {
    const other = await this.openSession(this.peer)
    await other.claimBusy(name, {}, 'the lock must be held')
  }

  /**
   * Polls from another session until the lock is granted, and asserts that this does not happen before `notBeforeMs`. This proves that a
   * lease lasts as long as the store reported. An attempt after `notAfterMs` must succeed.
   */
  async assertHeldUntil(name: string, notBeforeMs: number, notAfterMs = Number.POSITIVE_INFINITY): Promise<SentClaim<GrantedReply>> {
    const other = await this.openSession(this.peer)
    const tryAcquire = async (): Promise<SentClaim<GrantedReply> | undefined> => {
      const sentMs = this.now()
      const { request, id, reply } = await other.claim(name, { queue: false })
      const repliedMs = this.now()
      if (reply.status !== 'granted') {
        assert.ok(sentMs <= notAfterMs, `the lock was still held ${sentMs - notAfterMs} ms after it should have been free`)
        return undefined
      }
      const driftMs = this.underTest.advance ? 0 : (repliedMs - this.startedAtMs) * MAX_CLOCK_DRIFT
      assert.ok(repliedMs >= notBeforeMs - driftMs, `another claim was granted ${notBeforeMs - repliedMs} ms too early`)
      return { request, id, reply }
    }
    // Poll without pausing near the expiry, where an early grant would occur.
    const check = async () => {
      const isNearExpiry = Math.abs(notBeforeMs - this.now()) < 6
      for (let i = 0; isNearExpiry && i < 20; i++) {
        const granted = await tryAcquire()
        if (granted) return granted
      }
      return tryAcquire()
    }
    return this.pollUntil(`the lease on ${JSON.stringify(name)} to expire`, check, 1)
  }
}

/** Runs `work`, and turns a `StoreFailure` into an assertion failure. */
export async function assertNotRefused<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if ((error as Error).name !== 'StoreFailure') throw error
    return assert.fail(`the store must not reject this call: ${(error as Error).message}`)
  }
}

/** A case of the store suite. Each run gets a new store. */
export interface StoreCase {
  readonly name: string
  /** Returns the reason why the case does not apply to a store, or `undefined` if it applies. */
  skip?(harness: StoreHarness): string | undefined
  /** Whether the case uses a semaphore limit above 1. */
  readonly needsLimits?: boolean
  run(fixture: StoreFixture): Promise<void>
}

/** Returns a skip condition for cases that need an optional member of the harness. */
export function needs(member: keyof StoreHarness): (harness: StoreHarness) => string | undefined {
  return (harness) => (harness[member] ? undefined : `the harness does not declare ${member}`)
}

/** Skips all `cases` unless the harness declares `member`. Their own skip conditions still apply. */
export function skipUnless(member: keyof StoreHarness, cases: readonly StoreCase[]): StoreCase[] {
  return cases.map((storeCase) => ({ ...storeCase, skip: (harness) => needs(member)(harness) ?? storeCase.skip?.(harness) }))
}

/** Skip condition for cases that test the interval between a pushed grant and the waiter's next request. */
export function needsPushedGrants(harness: StoreHarness): string | undefined {
  return harness.hintsOnly ? 'the store sends hints instead of pushing grants (hintsOnly)' : undefined
}

/** A shared (read) claim: one permit with no limit. */
export const READER = { mode: 'counted', permits: 1, limit: 0 } as const

/** A semaphore claim for `permits` out of `limit`. */
export function countedClaim(permits: number, limit: number) {
  return { mode: 'counted', permits, limit } as const
}
