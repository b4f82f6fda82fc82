/** The order of grants: by priority, then by arrival, without overtaking. */

import assert from 'node:assert/strict'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import type { ClaimOverrides, PushedGrant, SentClaim, TestSession, WaitingReply } from '../session.js'

/** Queues the claims behind a writer, frees them one after another, and checks that this is the order of grants. */
async function checkOrder(lab: StoreFixture, claims: readonly ClaimOverrides[], order: readonly number[]): Promise<void> {
  const holder = await lab.openSession()
  let { id } = await holder.claimGranted('order')
  const waiters: { session: TestSession; claim: SentClaim<WaitingReply> }[] = []
  for (const overrides of claims) {
    const session = await lab.openSession(waiters.length % 2 === 0 ? lab.store : lab.peer)
    waiters.push({ session, claim: await session.claimQueued('order', overrides) })
  }
  const expected = order.map((i) => waiters[i]!.claim.id)
  assert.deepEqual(
    (await lab.getWaiters('order')).map((one) => one.id),
    expected,
  )
  for (const i of order) {
    await lab.store.release('order', id)
    const { session, claim } = waiters[i]!
    await session.acceptGrant(claim)
    assert.deepEqual(
      (await lab.getHolders('order')).map((one) => one.id),
      [claim.id],
    )
    id = claim.id
  }
  await lab.store.release('order', id)
  await lab.assertFree('order')
}

const writers = (...priorities: number[]): ClaimOverrides[] => priorities.map((priority) => ({ priority }))

export const queueCases: StoreCase[] = [
  {
    name: 'equal claims are granted in the order of their arrival',
    run: (lab) => checkOrder(lab, writers(0, 0, 0, 0, 0), [0, 1, 2, 3, 4]),
  },
  { name: 'a higher priority goes first, equal ones by arrival', run: (lab) => checkOrder(lab, writers(0, 2, -1, 2, 1), [1, 3, 4, 0, 2]) },
  {
    name: 'priorities are numbers, not texts',
    run: (lab) => checkOrder(lab, writers(9, 10, -9, -10, 1_000_000, -1_000_000), [4, 1, 0, 2, 3, 5]),
  },
  {
    name: 'a writer that waits stops readers that come later',
    async run(lab) {
      const session = await lab.openSession()
      const reader = await session.claimGranted('rw', READER)
      const writer = await session.claimQueued('rw')
      const late = await session.claimQueued('rw', READER)
      assert.equal((await session.claim('rw', { ...READER, queue: false })).reply.status, 'busy')
      await lab.store.release('rw', reader.id)
      await session.acceptGrant(writer)
      assert.deepEqual(await session.getNotifiedIds([writer, late]), [writer.id])
      await lab.store.release('rw', writer.id)
      await session.acceptGrant(late)
    },
  },
  {
    name: 'a reader that waits stops writers that come later',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('rw')
      const reader = await session.claimQueued('rw', READER)
      const second = await session.claimQueued('rw')
      await lab.store.release('rw', first.id)
      await session.acceptGrant(reader)
      assert.deepEqual(await session.getNotifiedIds([reader, second]), [reader.id])
      await lab.store.release('rw', reader.id)
      await session.acceptGrant(second)
    },
  },
  {
    name: 'a claim that does not fit yet blocks later ones that would',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('sem', countedClaim(2, 3))
      const large = await session.claimQueued('sem', countedClaim(2, 3))
      const small = await session.claimQueued('sem', countedClaim(1, 3))
      assert.equal((await session.claim('sem', { ...countedClaim(1, 3), queue: false })).reply.status, 'busy')
      for (const claim of [small, large, small]) assert.equal((await session.resend(claim)).status, 'waiting')
      await lab.store.release('sem', holder.id)
      await session.acceptGrant(large)
      await session.acceptGrant(small)
      assert.deepEqual(await session.getNotifiedIds([large, small]), [large.id, small.id])
    },
  },
  {
    name: 'those behind a claim that leaves the queue are granted when they fit',
    needsLimits: true,
    async run(lab) {
      const [session, other] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await session.claimGranted('sem', countedClaim(2, 3))
      const large = await other.claimQueued('sem', countedClaim(2, 3))
      const small = await session.claimQueued('sem', countedClaim(1, 3))
      await lab.peer.release('sem', large.id, { withdraw: true })
      await session.acceptGrant(small)
    },
  },
  {
    name: 'a higher priority that fits is granted before one that waits',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('sem', countedClaim(2, 4))
      const large = await session.claimQueued('sem', countedClaim(3, 4))
      await session.claimGranted('sem', { ...countedClaim(1, 4), priority: 1 })
      await session.claimGranted('sem', { ...countedClaim(1, 4), priority: 1, queue: false })
      assert.deepEqual(
        (await lab.getWaiters('sem')).map((one) => one.id),
        [large.id],
      )
    },
  },
  {
    name: 'a single attempt with a higher priority that does not fit stands in nobody’s way',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('sem', countedClaim(1, 4))
      const large = await session.claimQueued('sem', countedClaim(4, 4))
      const { reply } = await session.claim('sem', { ...countedClaim(4, 4), priority: 1, queue: false })
      assert.equal(reply.status, 'busy')
      assert.deepEqual(
        (await lab.getWaiters('sem')).map((one) => one.id),
        [large.id],
      )
      await lab.store.release('sem', holder.id)
      await session.acceptGrant(large)
    },
  },
  {
    name: 'a release grants to as many as now fit, and to no more',
    async run(lab) {
      const session = await lab.openSession()
      const writer = await session.claimGranted('rw')
      const readers = [
        await session.claimQueued('rw', READER),
        await session.claimQueued('rw', READER),
        await session.claimQueued('rw', READER),
      ]
      const next = await session.claimQueued('rw')
      const last = await session.claimQueued('rw', READER)
      await lab.store.release('rw', writer.id)
      for (const reader of readers) await session.acceptGrant(reader)
      assert.deepEqual(
        await session.getNotifiedIds([...readers, next, last]),
        readers.map((reader) => reader.id),
      )
      for (const reader of readers) await lab.store.release('rw', reader.id)
      await session.acceptGrant(next)
    },
  },
  {
    name: 'a claim comes after those that waited when a lease ended, even if it asks first',
    async run(lab) {
      const [session, other] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { reply } = await session.claimGranted('ended', { ttlMs: lab.scaleLeaseMs(100) })
      const waiter = await lab.runBefore(reply.validUntilMs, () => session.claimQueued('ended'))
      let granted: PushedGrant | undefined
      let failure: unknown
      session.waitForGrant(waiter.id).then(
        (heard) => {
          granted = heard
        },
        (error) => {
          failure = error
        },
      )
      // Before that, the waiter's grant can't have ended.
      let endMs = lab.now() + lab.store.claimWindowMs
      const heard = lab.pollUntil('the grant of the waiter', async () => {
        const askedMs = lab.now()
        await lab.runBefore(endMs, async () => {
          const { reply } = await other.claim('ended', { queue: false })
          assert.equal(reply.status, 'busy', 'the one that waited goes first')
        })
        endMs = askedMs + lab.store.claimWindowMs
        if (failure !== undefined) throw failure
        return granted
      })
      assert.equal((await heard).id, waiter.id)
      // Otherwise its grant may end without being noticed.
      await lab.store.release('ended', waiter.id)
    },
  },
  {
    name: 'a single attempt that comes when a lease has ended, and does not fit, lets those go on who wait',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('ended', countedClaim(2, 4))
      const brief = await session.claimGranted('ended', { ...countedClaim(2, 4), ttlMs: lab.scaleLeaseMs(40) })
      const waiter = await lab.runBefore(brief.reply.validUntilMs, () => session.claimQueued('ended', countedClaim(2, 4)))
      await lab.advance(lab.scaleLeaseMs(40) + 100)
      const { reply } = await session.claim('ended', { ...countedClaim(3, 4), priority: 1, queue: false })
      assert.equal(reply.status, 'busy')
      await session.acceptGrant(waiter)
    },
  },
  {
    name: 'asking at the told end of the next lease moves the queue on',
    async run(lab) {
      for (const [first, second] of [
        [200, 100],
        [100, 200],
      ] as const) {
        const session = await lab.openSession()
        const name = `ended ${first}`
        const sinceMs = lab.now()
        const one = await session.claimGranted(name, { ...READER, ttlMs: lab.scaleLeaseMs(first) })
        const other = await session.claimGranted(name, { ...READER, ttlMs: lab.scaleLeaseMs(second) })
        const ends = [one.reply.validUntilMs, other.reply.validUntilMs] as const
        const waiter = await lab.runBefore(Math.min(...ends), () => session.claimQueued(name))
        // The duration of the requests is tolerated, and rounding.
        const lateMs = 5 + lab.now() - sinceMs
        assert.ok(waiter.reply.nextEndMs <= Math.min(...ends) + lateMs, 'the next is the first that ends')
        let reply = await session.resend(waiter)
        for (let asked = 1; reply.status === 'waiting'; asked++) {
          assert.ok(asked < 5, 'a reply per lease, and little more')
          await lab.advance(Math.max(0, reply.nextEndMs - lab.now()))
          reply = await session.resend(waiter)
        }
        assert.equal(reply.status, 'granted')
      }
    },
  },
]
