/** Many claims at once: there are never too many permits in use, none is lost, and every claim gets its turn. */

import assert from 'node:assert/strict'
import { setImmediate } from '../../../../util/time/native-timers.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type ClaimOverrides, type SentClaim, type TestSession, TooSlowError, type WaitingReply } from '../session.js'

/** Random numbers from 0 to 1 that are the same in each run (mulberry32). */
function seeded(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }
}

/** Counts what is in use, and checks it at each grant. */
class UsageTracker {
  readers = 0
  writers = 0
  permits = 0
  grants = 0

  constructor(
    private readonly most: number,
    private readonly tokens = new Set<number>(),
  ) {}

  recordGrant(claim: ClaimOverrides, token: number): void {
    this.grants += 1
    assert.ok(!this.tokens.has(token), `the token ${token} was given twice`)
    this.tokens.add(token)
    this.add(claim, 1)
    assert.ok(this.permits <= this.most, `${this.permits} permits of ${this.most} are in use`)
    assert.ok(this.writers === 0 || (this.writers === 1 && this.readers === 0), `${this.writers} writers and ${this.readers} others hold`)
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

/** Claims the lock, holds it for some turns of the event loop, and releases it. */
async function takeTurn(
  lab: StoreFixture,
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
      // Gives up; a grant may be on its way.
      await session.store.release(name, id, { withdraw: true })
      return
    }
    try {
      token = (await session.acceptGrant({ request, id, reply } as SentClaim<WaitingReply>)).fencingToken
    } catch (error) {
      if (!(error instanceof TooSlowError)) throw error
      // Its grant has ended before it could confirm it. Among so many, that is one more way to give up.
      await session.store.release(name, id, { withdraw: true })
      return
    }
  } else {
    assert.equal(reply.status, 'granted')
    token = reply.status === 'granted' ? reply.fencingToken : Number.NaN
  }
  usage.recordGrant(claim, token)
  for (let turn = Math.floor(random() * 4); turn > 0; turn--) await new Promise((resolve) => setImmediate(resolve))
  usage.add(claim, -1)
  // Through `lab.store`, whichever store the session uses: a process that knows the id can release it.
  assert.equal((await lab.store.release(name, id)).status, 'released')
}

async function runTraffic(lab: StoreFixture, seed: number, most: number, pick: (random: () => number) => ClaimOverrides): Promise<void> {
  const random = seeded(seed)
  const usage = new UsageTracker(most)
  const sessions = await Promise.all(Array.from({ length: 6 }, (_, i) => lab.openSession(i % 2 === 0 ? lab.store : lab.peer)))
  const turns = sessions.map(async (session) => {
    for (let i = 0; i < 20; i++) await takeTurn(lab, session, 'busy', pick(random), usage, random)
  })
  await Promise.all(turns)
  assert.ok(usage.grants > 60, `${usage.grants} grants`)
  await lab.assertFree('busy')
}

export const stressCases: StoreCase[] = [
  {
    name: 'no permit leaks: claims of several permits by several ids, again and again, leave everything free',
    needsLimits: true,
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      for (let round = 0; round < 20; round++) {
        const permits = 1 + (round % 3)
        const first = await here.claimGranted('leak', countedClaim(permits, 5))
        const second = await there.claimGranted('leak', countedClaim(5 - permits, 5))
        const third = await there.claimQueued('leak', countedClaim(permits, 5))
        await here.resend(first)
        await lab.store.release('leak', first.id)
        await there.acceptGrant(third)
        await Promise.all([lab.peer.release('leak', second.id), lab.store.release('leak', first.id), lab.peer.release('leak', third.id)])
        const all = await here.claimGranted('leak', countedClaim(5, 5))
        await lab.store.release('leak', all.id)
      }
      await lab.assertFree('leak')
    },
  },
  { name: 'writers in a crowd hold one at a time', run: (lab) => runTraffic(lab, 1, 0, () => ({})) },
  {
    name: 'a semaphore in a crowd gives what it has and no more',
    needsLimits: true,
    run: (lab) => runTraffic(lab, 2, 4, (random) => countedClaim(1 + Math.floor(random() * 3), 4)),
  },
  {
    name: 'readers and writers in a crowd never meet',
    run: (lab) =>
      runTraffic(lab, 3, Number.POSITIVE_INFINITY, (random) => (random() < 0.3 ? {} : { ...READER, priority: random() < 0.1 ? 1 : 0 })),
  },
]
