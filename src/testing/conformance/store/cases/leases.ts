/** Leases: they last at least as long as the holder is told, can be renewed, and never come back once they have ended. */

import assert from 'node:assert/strict'
import { READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

async function renew(lab: StoreFixture, name: string, id: string, ttlMs: number): Promise<number> {
  const reply = await lab.store.renew(name, id, ttlMs)
  assert.equal(reply.status, 'held')
  return reply.status === 'held' ? reply.validUntilMs : Number.NaN
}

export const leaseCases: StoreCase[] = [
  {
    name: 'nobody else gets in before the end that the holder was told',
    async run(lab) {
      const session = await lab.openSession()
      for (let i = 0; i < 4; i++) {
        const { reply } = await session.claimGranted('told', { ttlMs: 60 })
        const next = await lab.assertHeldUntil('told', reply.validUntilMs)
        await lab.peer.release('told', next.id)
      }
    },
  },
  {
    name: 'a lease that is not renewed ends, not long after its time',
    async run(lab) {
      const session = await lab.openSession()
      const startMs = lab.now()
      const { id, reply } = await session.claimGranted('ends', { ttlMs: 100 })
      lab.assertValidUntil(reply.validUntilMs, startMs + 90, 'it is as long as was asked for')
      // It also ends soon after its time.
      await lab.assertHeldUntil('ends', reply.validUntilMs, lab.now() + 2_000)
      assert.equal((await lab.store.renew('ends', id, LONG_LEASE_MS)).status, 'lost')
    },
  },
  {
    name: 'a renewal makes the lease last that long from now',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('renewed', { ttlMs: lab.scaleLeaseMs(120) })
      await lab.advance(lab.scaleLeaseMs(40))
      const sentMs = lab.now()
      const ttlMs = lab.scaleLeaseMs(200)
      const validUntilMs = await lab.runBefore(reply.validUntilMs, () => renew(lab, 'renewed', id, ttlMs))
      lab.assertValidUntil(validUntilMs, sentMs + 0.9 * ttlMs, 'counted from the renewal')
      assert.ok(validUntilMs <= lab.now() + ttlMs, 'counted from when the renewal was sent')
      await lab.assertHeldUntil('renewed', validUntilMs)
    },
  },
  {
    name: 'a renewal never shortens a lease',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('longer', { ttlMs: lab.scaleLeaseMs(250) })
      await lab.runBefore(reply.validUntilMs, () => renew(lab, 'longer', id, 1))
      await lab.assertHeldUntil('longer', reply.validUntilMs)
    },
  },
  {
    name: 'a request that is sent again for less never shortens a lease',
    async run(lab) {
      const session = await lab.openSession()
      const { request, reply } = await session.claimGranted('longer', { ttlMs: lab.scaleLeaseMs(250) })
      const again = await lab.runBefore(reply.validUntilMs, () => session.send({ ...request, ttlMs: 1 }))
      assert.equal(again.reply.status, 'granted')
      await lab.assertHeldUntil('longer', reply.validUntilMs)
    },
  },
  {
    name: 'a short lease beside a long one does not shorten it, whichever came first',
    async run(lab) {
      const session = await lab.openSession()
      for (const [first, second] of [
        [60, 220],
        [220, 60],
      ] as const) {
        const claims = [
          await session.claimGranted('beside', { ...READER, ttlMs: first }),
          await session.claimGranted('beside', { ...READER, ttlMs: second }),
        ]
        const validUntilMs = Math.max(...claims.map((claim) => claim.reply.validUntilMs))
        const next = await lab.assertHeldUntil('beside', validUntilMs)
        await lab.peer.release('beside', next.id)
      }
    },
  },
  {
    name: 'a short lease that is renewed or released leaves a long one beside it alone',
    async run(lab) {
      const session = await lab.openSession()
      const long = await session.claimGranted('beside', { ...READER, ttlMs: lab.scaleLeaseMs(260) })
      const short = await session.claimGranted('beside', { ...READER, ttlMs: lab.scaleLeaseMs(100) })
      await lab.runBefore(short.reply.validUntilMs, () => renew(lab, 'beside', short.id, 50))
      await lab.store.release('beside', short.id)
      const other = await session.claimGranted('beside', { ...READER, ttlMs: 40 })
      await lab.pollUntil('the end of the short one', async () => (await lab.getHolders('beside')).every((one) => one.id !== other.id))
      await lab.assertHeldUntil('beside', long.reply.validUntilMs)
    },
  },
  {
    name: 'the end of one lease frees its permits and no others',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const claim = { mode: 'counted', permits: 2, limit: 4 } as const
      const long = await session.claimGranted('permits', claim)
      const { reply } = await session.claimGranted('permits', { ...claim, ttlMs: lab.scaleLeaseMs(60) })
      // A renewal of the other lease must not move the end of this one.
      await renew(lab, 'permits', long.id, 2 * LONG_LEASE_MS)
      const third = await lab.runBefore(reply.validUntilMs, () => session.claimQueued('permits', claim))
      await session.pollUntilGranted(third)
      assert.equal((await session.claim('permits', { ...claim, permits: 1, queue: false })).reply.status, 'busy')
      assert.equal((await lab.store.renew('permits', long.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'after the end of a lease its holder may neither renew nor release what another holds now',
    async run(lab) {
      const session = await lab.openSession()
      const stale = await session.claimGranted('stale', { ttlMs: 60 })
      const next = await lab.assertHeldUntil('stale', stale.reply.validUntilMs)
      assert.equal((await lab.store.renew('stale', stale.id, LONG_LEASE_MS)).status, 'lost')
      assert.equal((await lab.store.release('stale', stale.id)).status, 'absent')
      assert.equal((await lab.store.release('stale', stale.id, { withdraw: true })).status, 'absent')
      assert.equal((await lab.store.release('stale', stale.id, { keepMs: 1_000 })).status, 'absent')
      await lab.assertHeld('stale')
      assert.deepEqual(
        (await lab.getHolders('stale')).map((one) => one.id),
        [next.id],
      )
      assert.equal((await lab.peer.renew('stale', next.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'a release after the end of the lease finds nothing to release, and says so',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('late', { ttlMs: 40 })
      await lab.advance(140)
      assert.deepEqual(await lab.store.release('late', id), { status: 'absent' })
      await lab.assertFree('late')
    },
  },
  {
    name: 'a renewal of what is lost says so and brings nothing back',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('lost', { ttlMs: 60 })
      await lab.advance(reply.validUntilMs - lab.now() + 20)
      // A renewal by 1 ms only asks. The lease may end a little later than the holder was told.
      await lab.pollUntil('the loss', async () => (await lab.store.renew('lost', id, 1)).status === 'lost' || undefined)
      assert.equal((await lab.store.renew('lost', id, LONG_LEASE_MS)).status, 'lost')
      await lab.assertFree('lost')
      const other = await session.claimGranted('lost')
      await lab.store.release('lost', other.id)
      for (const gone of [id, other.id, 'nobody.1']) assert.equal((await lab.store.renew('lost', gone, LONG_LEASE_MS)).status, 'lost')
      await lab.assertFree('lost')
    },
  },
  {
    name: 'a waiter has nothing to renew, and keeps its place when it tries',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('waiter')
      const waiter = await session.claimQueued('waiter')
      assert.equal((await lab.store.renew('waiter', waiter.id, LONG_LEASE_MS)).status, 'lost')
      assert.deepEqual(
        (await lab.getWaiters('waiter')).map((one) => one.id),
        [waiter.id],
      )
      await lab.store.release('waiter', id)
      await session.acceptGrant(waiter)
    },
  },
]
