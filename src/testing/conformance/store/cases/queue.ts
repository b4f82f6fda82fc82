/** Conformance cases for the order of grants: by priority, then first in, first out, with no barging. */

import assert from 'node:assert/strict'
import { CLOCK_ERROR_MS } from '../../time.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import type { ClaimOverrides, PushedGrant, SentClaim, TestSession, WaitingReply } from '../session.js'

/** Queues the claims behind a writer, releases each holder in turn, and asserts that they are granted in `order`. */
async function checkOrder(fixture: StoreFixture, claims: readonly ClaimOverrides[], order: readonly number[]): Promise<void> {
  const holder = await fixture.openSession()
  let { id } = await holder.claimGranted('order')
  const waiters: { session: TestSession; claim: SentClaim<WaitingReply> }[] = []
  for (const overrides of claims) {
    const session = await fixture.openSession(waiters.length % 2 === 0 ? fixture.store : fixture.peer)
    waiters.push({ session, claim: await session.claimQueued('order', overrides) })
  }
  const expected = order.map((i) => waiters[i]!.claim.id)
  assert.deepEqual(await fixture.getWaiterIds('order'), expected)
  for (const i of order) {
    await fixture.store.release('order', id)
    const { session, claim } = waiters[i]!
    await session.acceptGrant(claim)
    assert.deepEqual(await fixture.getHolderIds('order'), [claim.id])
    id = claim.id
  }
  await fixture.store.release('order', id)
  await fixture.assertFree('order')
}

const writers = (...priorities: number[]): ClaimOverrides[] => priorities.map((priority) => ({ priority }))

export const queueCases: StoreCase[] = [
  {
    name: 'grants claims of equal priority in arrival order',
    run: (fixture) => checkOrder(fixture, writers(0, 0, 0, 0, 0), [0, 1, 2, 3, 4]),
  },
  {
    name: 'grants higher priorities first, then in arrival order',
    run: (fixture) => checkOrder(fixture, writers(0, 2, -1, 2, 1), [1, 3, 4, 0, 2]),
  },
  {
    name: 'compares priorities as numbers, not as strings',
    run: (fixture) => checkOrder(fixture, writers(9, 10, -9, -10, 1_000_000, -1_000_000), [4, 1, 0, 2, 3, 5]),
  },
  {
    name: 'blocks later readers behind a queued writer',
    async run(fixture) {
      const session = await fixture.openSession()
      const reader = await session.claimGranted('rw', READER)
      const writer = await session.claimQueued('rw')
      const late = await session.claimQueued('rw', READER)
      await session.claimBusy('rw', READER)
      await fixture.store.release('rw', reader.id)
      await session.acceptGrant(writer)
      assert.deepEqual(await session.getNotifiedIds([writer, late]), [writer.id])
      await fixture.store.release('rw', writer.id)
      await session.acceptGrant(late)
    },
  },
  {
    name: 'blocks later writers behind a queued reader',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('rw')
      const reader = await session.claimQueued('rw', READER)
      const second = await session.claimQueued('rw')
      await fixture.store.release('rw', first.id)
      await session.acceptGrant(reader)
      assert.deepEqual(await session.getNotifiedIds([reader, second]), [reader.id])
      await fixture.store.release('rw', reader.id)
      await session.acceptGrant(second)
    },
  },
  {
    name: 'blocks later claims that would fit behind a queued claim that does not',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('sem', countedClaim(2, 3))
      const large = await session.claimQueued('sem', countedClaim(2, 3))
      const small = await session.claimQueued('sem', countedClaim(1, 3))
      await session.claimBusy('sem', countedClaim(1, 3))
      for (const claim of [small, large, small]) assert.equal((await session.resend(claim)).status, 'waiting')
      await fixture.store.release('sem', holder.id)
      await session.acceptGrant(large)
      await session.acceptGrant(small)
      assert.deepEqual(await session.getNotifiedIds([large, small]), [large.id, small.id])
    },
  },
  {
    name: 'grants the waiters that fit when the waiter ahead of them cancels',
    needsLimits: true,
    async run(fixture) {
      const [session, other] = await fixture.openSessionPair()
      await session.claimGranted('sem', countedClaim(2, 3))
      const large = await other.claimQueued('sem', countedClaim(2, 3))
      const small = await session.claimQueued('sem', countedClaim(1, 3))
      await fixture.peer.release('sem', large.id, { withdraw: true })
      await session.acceptGrant(small)
    },
  },
  {
    name: 'grants a higher-priority claim that fits ahead of a queued claim',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('sem', countedClaim(2, 4))
      const large = await session.claimQueued('sem', countedClaim(3, 4))
      await session.claimGranted('sem', { ...countedClaim(1, 4), priority: 1 })
      await session.claimGranted('sem', { ...countedClaim(1, 4), priority: 1, queue: false })
      assert.deepEqual(await fixture.getWaiterIds('sem'), [large.id])
    },
  },
  {
    name: 'does not let a failed higher-priority try-acquire block the queue',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('sem', countedClaim(1, 4))
      const large = await session.claimQueued('sem', countedClaim(4, 4))
      await session.claimBusy('sem', { ...countedClaim(4, 4), priority: 1 })
      assert.deepEqual(await fixture.getWaiterIds('sem'), [large.id])
      await fixture.store.release('sem', holder.id)
      await session.acceptGrant(large)
    },
  },
  {
    name: 'grants as many waiters as fit on release and no more',
    async run(fixture) {
      const session = await fixture.openSession()
      const writer = await session.claimGranted('rw')
      const readers: SentClaim<WaitingReply>[] = []
      for (let i = 0; i < 3; i++) readers.push(await session.claimQueued('rw', READER))
      const next = await session.claimQueued('rw')
      const last = await session.claimQueued('rw', READER)
      await fixture.store.release('rw', writer.id)
      for (const reader of readers) await session.acceptGrant(reader)
      const readerIds = readers.map((reader) => reader.id)
      assert.deepEqual(await session.getNotifiedIds([...readers, next, last]), readerIds)
      for (const reader of readers) await fixture.store.release('rw', reader.id)
      await session.acceptGrant(next)
    },
  },
  {
    name: 'grants a waiter before a new claim when a lease expires, even if the new claim is sent first',
    async run(fixture) {
      const [session, other] = await fixture.openSessionPair()
      const { reply } = await session.claimGranted('ended', { ttlMs: fixture.scaleLeaseMs(100) })
      const waiter = await fixture.runBefore(reply.validUntilMs, () => session.claimQueued('ended'))
      let granted: PushedGrant | undefined
      let failure: unknown
      session.waitForGrant(waiter.id).then(
        (pushed) => {
          granted = pushed
        },
        (error) => {
          failure = error
        },
      )
      // The waiter's grant cannot expire before this time.
      let deadlineMs = fixture.now() + fixture.store.claimWindowMs
      const polling = fixture.pollUntil('the grant of the waiter', async () => {
        const sentMs = fixture.now()
        await fixture.runBefore(deadlineMs, () => other.claimBusy('ended', {}, 'a new claim must not overtake the waiter'))
        deadlineMs = sentMs + fixture.store.claimWindowMs
        if (failure !== undefined) throw failure
        return granted
      })
      assert.equal((await polling).id, waiter.id)
      // Otherwise the grant could expire without the store noticing.
      await fixture.store.release('ended', waiter.id)
    },
  },
  {
    name: 'advances the queue when a failed try-acquire is the first request after a lease expired',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('ended', countedClaim(2, 4))
      const short = await session.claimGranted('ended', { ...countedClaim(2, 4), ttlMs: fixture.scaleLeaseMs(40) })
      const waiter = await fixture.runBefore(short.reply.validUntilMs, () => session.claimQueued('ended', countedClaim(2, 4)))
      await fixture.advance(fixture.scaleLeaseMs(40) + 100)
      await session.claimBusy('ended', { ...countedClaim(3, 4), priority: 1 })
      await session.acceptGrant(waiter)
    },
  },
  {
    name: 'advances the queue when a waiter polls at nextEndMs',
    async run(fixture) {
      for (const [firstTtlMs, secondTtlMs] of [
        [200, 100],
        [100, 200],
      ] as const) {
        const session = await fixture.openSession()
        const name = `ended ${firstTtlMs}`
        const sinceMs = fixture.now()
        const first = await session.claimGranted(name, { ...READER, ttlMs: fixture.scaleLeaseMs(firstTtlMs) })
        const second = await session.claimGranted(name, { ...READER, ttlMs: fixture.scaleLeaseMs(secondTtlMs) })
        const expiries = [first.reply.validUntilMs, second.reply.validUntilMs] as const
        const waiter = await fixture.runBefore(Math.min(...expiries), () => session.claimQueued(name))
        // Tolerate rounding and the duration of the requests.
        const toleranceMs = 5 + fixture.now() - sinceMs
        assert.ok(waiter.reply.nextEndMs <= Math.min(...expiries) + toleranceMs, 'nextEndMs must be the earliest expiry')
        let reply = await session.resend(waiter)
        for (let polls = 1; reply.status === 'waiting'; polls++) {
          assert.ok(polls < 5, 'the waiter must need only about one poll per lease')
          // A store that estimates the server's clock reports an expiry slightly early. A fast one would answer many polls in that time.
          await fixture.advance(Math.max(CLOCK_ERROR_MS, reply.nextEndMs - fixture.now()))
          reply = await session.resend(waiter)
        }
        assert.equal(reply.status, 'granted')
      }
    },
  },
]
