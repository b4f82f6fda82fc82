/** Conformance cases for heavy contention: the limit is never exceeded, no permit leaks, and no claim starves. */

import assert from 'node:assert/strict'
import { setImmediate } from '../../../../util/time/native-timers.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type ClaimOverrides, type TestSession, TooSlowError } from '../session.js'

type ClaimPicker = (random: () => number) => ClaimOverrides

/** Creates a deterministic generator of random numbers in [0, 1) (mulberry32). */
function createRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

/** Tracks the current holders and checks the lock's invariants on every grant. */
class UsageTracker {
  readers = 0
  writers = 0
  permits = 0
  grants = 0
  private readonly tokens = new Set<number>()

  constructor(private readonly maxPermits: number) {}

  recordGrant(claim: ClaimOverrides, token: number): void {
    this.grants += 1
    assert.ok(!this.tokens.has(token), `token ${token} was issued twice`)
    this.tokens.add(token)
    this.add(claim, 1)
    const { readers, writers, permits } = this
    assert.ok(permits <= this.maxPermits, `${permits} permits are in use, but the limit is ${this.maxPermits}`)
    assert.ok(writers === 0 || (writers === 1 && readers === 0), `held by ${writers} writers and ${readers} readers`)
  }

  add(claim: ClaimOverrides, sign: 1 | -1): void {
    if (claim.mode === 'counted') {
      this.readers += sign
      this.permits += sign * (claim.permits ?? 1)
    } else {
      this.writers += sign
    }
  }
}

/** Acquires the lock, holds it for a few event loop ticks, and releases it. */
async function runCycle(
  fixture: StoreFixture,
  session: TestSession,
  name: string,
  claim: ClaimOverrides,
  usage: UsageTracker,
  random: () => number,
): Promise<void> {
  const { request, id, reply } = await session.claim(name, claim)
  let token: number
  if (reply.status === 'waiting') {
    if (random() < 0.2) {
      // Cancel the claim. Its grant may already be in flight.
      await session.store.release(name, id, { withdraw: true })
      return
    }
    try {
      // After a cancellation, the next waiter may be told of a grant whose claim window is about to end.
      token = (await session.acceptGrant({ request, id, reply }, !fixture.harness.polls)).fencingToken
    } catch (error) {
      if (!(error instanceof TooSlowError)) throw error
      // The grant expired before it could be confirmed. Under this load, treat that as another cancellation.
      await session.store.release(name, id, { withdraw: true })
      return
    }
  } else {
    assert.equal(reply.status, 'granted')
    token = reply.fencingToken
  }
  usage.recordGrant(claim, token)
  for (let ticks = Math.floor(random() * 4); ticks > 0; ticks--) await new Promise((resolve) => setImmediate(resolve))
  usage.add(claim, -1)
  // Release through `fixture.store`, whichever store the session uses: any process that knows the id can release the lock.
  assert.equal((await fixture.store.release(name, id)).status, 'released')
}

async function runTraffic(fixture: StoreFixture, seed: number, maxPermits: number, pickClaim: ClaimPicker): Promise<void> {
  const random = createRandom(seed)
  const usage = new UsageTracker(maxPermits)
  const sessions = await Promise.all(Array.from({ length: 6 }, (_, i) => fixture.openSession(i % 2 === 0 ? fixture.store : fixture.peer)))
  const workers = sessions.map(async (session) => {
    for (let i = 0; i < 20; i++) await runCycle(fixture, session, 'busy', pickClaim(random), usage, random)
  })
  await Promise.all(workers)
  assert.ok(usage.grants > 60, `only ${usage.grants} claims were granted`)
  await fixture.assertFree('busy')
}

export const stressCases: StoreCase[] = [
  {
    name: 'leaks no permits over many rounds of multi-permit claims',
    needsLimits: true,
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      for (let round = 0; round < 20; round++) {
        const permits = 1 + (round % 3)
        const first = await local.claimGranted('leak', countedClaim(permits, 5))
        const second = await remote.claimGranted('leak', countedClaim(5 - permits, 5))
        const third = await remote.claimQueued('leak', countedClaim(permits, 5))
        await local.resend(first)
        await fixture.store.release('leak', first.id)
        await remote.acceptGrant(third)
        await Promise.all([
          fixture.peer.release('leak', second.id),
          fixture.store.release('leak', first.id),
          fixture.peer.release('leak', third.id),
        ])
        const all = await local.claimGranted('leak', countedClaim(5, 5))
        await fixture.store.release('leak', all.id)
      }
      await fixture.assertFree('leak')
    },
  },
  { name: 'admits one writer at a time under contention', run: (fixture) => runTraffic(fixture, 1, 0, () => ({})) },
  {
    name: 'never exceeds the limit of a semaphore under contention',
    needsLimits: true,
    run: (fixture) => runTraffic(fixture, 2, 4, (random) => countedClaim(1 + Math.floor(random() * 3), 4)),
  },
  {
    name: 'never admits readers and writers together under contention',
    run: (fixture) =>
      runTraffic(fixture, 3, Number.POSITIVE_INFINITY, (random) => (random() < 0.3 ? {} : { ...READER, priority: random() < 0.1 ? 1 : 0 })),
  },
]
