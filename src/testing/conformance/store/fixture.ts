/** What the cases of the store suite use: a store, sessions, and time. */

import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import type { HolderRecord, LockStore, WaiterRecord } from '../../../memory.js'
import { monotonicMs, setImmediate } from '../../../util/time/native-timers.js'
import type { StoreHarness, StoreUnderTest } from './harness.js'
import { type GrantedReply, type SentClaim, TestSession, TooSlowError, WAIT_TIMEOUT_MS } from './session.js'

/** How much faster the server's clock may run. Holders keep a margin for that. */
const DRIFT = 0.01
/** With a clock that stands still: after how many turns of the event loop something counts as not happening. */
const PATIENCE_TURNS = 50

export class StoreFixture {
  /** Set by a case that closes its store. */
  closedByCase = false
  /** How far the date of the server was set ahead, in ms. */
  private aheadMs = 0
  /** All names that were claimed. */
  readonly names = new Set<string>()
  private readonly sinceMs: number
  /** How much time the case has let pass on purpose. */
  private passedMs = 0
  private readonly leave: (() => Promise<void>)[] = []

  constructor(
    private readonly underTest: StoreUnderTest,
    readonly harness: StoreHarness,
    /** How many times longer than usual short leases are. */
    private readonly pace = 1,
  ) {
    this.sinceMs = this.now()
  }

  get store(): LockStore {
    return this.underTest.store
  }

  /** The same locks, as another process sees them. */
  get peer(): LockStore {
    return this.underTest.peer ?? this.underTest.store
  }

  now(): number {
    // biome-ignore lint/style/noRestrictedGlobals: what a store without a clock goes by
    return (this.store.clock ?? performance).now()
  }

  /** A session that listens. */
  async openSession(store = this.store): Promise<TestSession> {
    const session = new TestSession(this, store)
    const leave = await store.listen(session.name, session)
    session.unsubscribe = leave
    this.leave.push(leave)
    return session
  }

  /** Removes all holders and waiters that a case has left, and checks that nothing else is left. */
  async clear(): Promise<void> {
    if (this.closedByCase) return
    const { held, pending } = await this.peer.query({})
    for (const { name, id } of pending) await this.peer.release(name, id, { withdraw: true })
    for (const name of new Set(held.map((one) => one.name))) await this.peer.forceRelease(name)
    assert.deepEqual(await this.peer.query({}), { held: [], pending: [] }, 'nothing is left')
  }

  /** Cleans up after a case that was interrupted. Its leases may have ended without anybody noticing. */
  async clearAfterAbort(): Promise<void> {
    for (const name of this.names) await this.peer.forceRelease(name)
    await this.clear()
  }

  async close(): Promise<void> {
    try {
      if (this.aheadMs !== 0) await this.setClock(0)
      for (const leave of this.leave) await leave().catch(() => undefined)
    } finally {
      await this.underTest.close()
    }
  }

  /** Lets at least `ms` pass on the store's clock. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.now() + ms
    this.passedMs += ms
    if (this.underTest.advance) await this.underTest.advance(ms)
    // A timer may fire a little early.
    while (this.now() < untilMs) await delay(Math.max(1, untilMs - this.now()))
  }

  /**
   * Checks that a holder was told a lease until `leastMs` or later. A store that estimates its server's clock from earlier answers is unsure
   * by as long as they took, so the duration of the requests is tolerated.
   */
  assertValidUntil(validUntilMs: number, leastMs: number, why: string): void {
    const requestsMs = Math.max(0, this.now() - this.sinceMs - this.passedMs)
    assert.ok(validUntilMs >= leastMs - requestsMs, `${why}: ${leastMs - validUntilMs} ms are missing`)
  }

  /** Sets the date of the store's server wrong. It is corrected after the case. */
  async setClock(aheadMs: number): Promise<void> {
    this.aheadMs = aheadMs
    await this.harness.setClock?.(aheadMs)
  }

  /** Runs `work` while the server's memory is full, and checks that the store does not refuse it. */
  async withFullMemory<T>(work: () => Promise<T>): Promise<T> {
    const end = await this.harness.fillMemory?.()
    try {
      return await assertNotRefused(work)
    } finally {
      await end?.()
    }
  }

  /** The length of a lease that ends during the case. It is longer on a slow machine. */
  scaleLeaseMs(ms: number): number {
    return ms * this.pace
  }

  /**
   * Runs `work`, which must be finished before a lease ends.
   *
   * @throws TooSlow it was not finished by then, so that its result proves nothing: the case is repeated with longer leases
   */
  async runBefore<T>(endMs: number, work: () => Promise<T>): Promise<T> {
    const done = work()
    await done.catch(() => undefined)
    if (this.now() >= endMs) throw new TooSlowError(`not done until ${this.now() - endMs} ms after the end of a lease`)
    return done
  }

  /** Calls `look` again and again, while time passes, until it returns something other than undefined or false. */
  async pollUntil<T>(what: string, look: () => Promise<T | undefined | false> | T | undefined | false, stepMs = 5): Promise<T> {
    const endMs = this.now() + WAIT_TIMEOUT_MS
    for (;;) {
      const found = await look()
      if (found !== undefined && found !== false) return found
      assert.ok(this.now() < endMs, `${what}: not within ${WAIT_TIMEOUT_MS} ms`)
      await this.advance(stepMs)
    }
  }

  /** Waits for something that will happen without time passing on the store's clock. */
  async waitFor<T>(what: string, look: () => T | undefined): Promise<T> {
    const endMs = monotonicMs() + WAIT_TIMEOUT_MS
    for (let turn = 0; ; turn++) {
      const found = look()
      if (found !== undefined) return found
      const patient = this.underTest.advance ? turn < PATIENCE_TURNS : monotonicMs() < endMs
      assert.ok(patient, `${what} did not arrive`)
      await (this.underTest.advance ? new Promise((resolve) => setImmediate(resolve)) : delay(1))
    }
  }

  async getHolders(name: string): Promise<HolderRecord[]> {
    return (await this.peer.query({ name })).held
  }

  async getWaiters(name: string): Promise<WaiterRecord[]> {
    return (await this.peer.query({ name })).pending
  }

  /** Checks that nobody holds or waits, and that a new claim gets the name at once. */
  async assertFree(name: string): Promise<void> {
    assert.deepEqual(await this.peer.query({ name }), { held: [], pending: [] }, 'nobody holds and nobody waits')
    const other = await this.openSession(this.peer)
    const { id } = await other.claimGranted(name)
    assert.equal((await this.peer.release(name, id)).status, 'released')
  }

  /** Checks that the name is taken: a single attempt by another session is busy. */
  async assertHeld(name: string): Promise<void> {
    const other = await this.openSession(this.peer)
    const { reply } = await other.claim(name, { queue: false })
    assert.equal(reply.status, 'busy', 'the name is taken')
  }

  /**
   * Tries to get the name from another session until it is granted, and checks that this is not before `notBeforeMs`. So a lease lasts as
   * long as its holder was told. An attempt after `notAfterMs` must succeed.
   */
  async assertHeldUntil(name: string, notBeforeMs: number, notAfterMs = Number.POSITIVE_INFINITY): Promise<SentClaim<GrantedReply>> {
    const other = await this.openSession(this.peer)
    const watch = async (): Promise<SentClaim<GrantedReply> | undefined> => {
      const askedMs = this.now()
      const { request, id, reply } = await other.claim(name, { queue: false })
      const atMs = this.now()
      if (reply.status !== 'granted') {
        assert.ok(askedMs <= notAfterMs, `another was turned away ${askedMs - notAfterMs} ms after the time`)
        return undefined
      }
      const driftMs = this.underTest.advance ? 0 : (atMs - this.sinceMs) * DRIFT
      assert.ok(atMs >= notBeforeMs - driftMs, `another was let in ${notBeforeMs - atMs} ms before the time`)
      return { request, id, reply }
    }
    // Around the end of the lease it tries without pauses, because that is the time to be checked.
    return this.pollUntil(
      `the end of the lease on ${JSON.stringify(name)}`,
      async () => {
        const near = Math.abs(notBeforeMs - this.now()) < 6
        for (let i = 0; near && i < 20; i++) {
          const got = await watch()
          if (got) return got
        }
        return watch()
      },
      1,
    )
  }
}

/** Runs `work`, and fails if the store refuses it. */
export async function assertNotRefused<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if ((error as Error).name !== 'StoreFailure') throw error
    return assert.fail(`the store refuses: ${(error as Error).message}`)
  }
}

/** A case of the suite. It gets a new store. */
export interface StoreCase {
  readonly name: string
  /** Why the case does not apply to a store. Undefined: it does. */
  skip?(harness: StoreHarness): string | undefined
  /** The case uses limits above 1. */
  readonly needsLimits?: boolean
  run(lab: StoreFixture): Promise<void>
}

/** For cases about the time between a grant and the waiter's next request: why they are skipped, if they are. */
export function needsPushedGrants(harness: StoreHarness): string | undefined {
  return harness.hintsOnly ? 'the store does not tell a waiter of its grant, but that it should ask' : undefined
}

/** A reader: one permit of no limit. */
export const READER = { mode: 'counted', permits: 1, limit: 0 } as const

/** k permits of n. */
export function countedClaim(permits: number, limit: number) {
  return { mode: 'counted', permits, limit } as const
}
