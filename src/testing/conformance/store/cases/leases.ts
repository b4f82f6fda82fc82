/** Conformance cases for leases: they last at least as long as the store reports, can be renewed, and are never revived after expiry. */

import assert from 'node:assert/strict'
import { READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

async function renew(fixture: StoreFixture, name: string, id: string, ttlMs: number): Promise<number> {
  const reply = await fixture.store.renew(name, id, ttlMs)
  assert.equal(reply.status, 'held')
  return reply.validUntilMs
}

export const leaseCases: StoreCase[] = [
  {
    name: 'does not grant the lock to another claim before validUntilMs',
    async run(fixture) {
      const session = await fixture.openSession()
      for (let i = 0; i < 4; i++) {
        const { reply } = await session.claimGranted('told', { ttlMs: 60 })
        const next = await fixture.assertHeldUntil('told', reply.validUntilMs)
        await fixture.peer.release('told', next.id)
      }
    },
  },
  {
    name: 'expires a lease that is not renewed soon after validUntilMs',
    async run(fixture) {
      const session = await fixture.openSession()
      const startMs = fixture.now()
      const { id, reply } = await session.claimGranted('ends', { ttlMs: 100 })
      fixture.assertValidUntil(reply.validUntilMs, startMs + 90, 'the lease must last for ttlMs')
      await fixture.assertHeldUntil('ends', reply.validUntilMs, fixture.now() + 2_000)
      assert.equal((await fixture.store.renew('ends', id, LONG_LEASE_MS)).status, 'lost')
    },
  },
  {
    name: 'extends the lease to ttlMs from the time of the renewal',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('renewed', { ttlMs: fixture.scaleLeaseMs(120) })
      await fixture.advance(fixture.scaleLeaseMs(40))
      const sentMs = fixture.now()
      const ttlMs = fixture.scaleLeaseMs(200)
      const validUntilMs = await fixture.runBefore(reply.validUntilMs, () => renew(fixture, 'renewed', id, ttlMs))
      fixture.assertValidUntil(validUntilMs, sentMs + 0.9 * ttlMs, 'the lease must last for ttlMs from the renewal')
      assert.ok(validUntilMs <= fixture.now() + ttlMs, 'the lease must be measured from when the renewal was sent')
      await fixture.assertHeldUntil('renewed', validUntilMs)
    },
  },
  {
    name: 'never shortens a lease on renewal',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('longer', { ttlMs: fixture.scaleLeaseMs(250) })
      await fixture.runBefore(reply.validUntilMs, () => renew(fixture, 'longer', id, 1))
      await fixture.assertHeldUntil('longer', reply.validUntilMs)
    },
  },
  {
    name: 'never shortens a lease when the request is resent with a smaller ttlMs',
    async run(fixture) {
      const session = await fixture.openSession()
      const { request, reply } = await session.claimGranted('longer', { ttlMs: fixture.scaleLeaseMs(250) })
      const resent = await fixture.runBefore(reply.validUntilMs, () => session.send({ ...request, ttlMs: 1 }))
      assert.equal(resent.reply.status, 'granted')
      await fixture.assertHeldUntil('longer', reply.validUntilMs)
    },
  },
  {
    name: 'keeps a long lease when another reader acquires a short one, in either order',
    async run(fixture) {
      const session = await fixture.openSession()
      for (const [first, second] of [
        [60, 220],
        [220, 60],
      ] as const) {
        const claims = [
          await session.claimGranted('beside', { ...READER, ttlMs: first }),
          await session.claimGranted('beside', { ...READER, ttlMs: second }),
        ]
        const validUntilMs = Math.max(...claims.map((claim) => claim.reply.validUntilMs))
        const next = await fixture.assertHeldUntil('beside', validUntilMs)
        await fixture.peer.release('beside', next.id)
      }
    },
  },
  {
    name: 'keeps a long lease when another reader renews or releases a short one',
    async run(fixture) {
      const session = await fixture.openSession()
      const long = await session.claimGranted('beside', { ...READER, ttlMs: fixture.scaleLeaseMs(260) })
      const short = await session.claimGranted('beside', { ...READER, ttlMs: fixture.scaleLeaseMs(100) })
      await fixture.runBefore(short.reply.validUntilMs, () => renew(fixture, 'beside', short.id, 50))
      await fixture.store.release('beside', short.id)
      const other = await session.claimGranted('beside', { ...READER, ttlMs: 40 })
      await fixture.pollUntil('the short lease to expire', async () =>
        (await fixture.getHolders('beside')).every((record) => record.id !== other.id),
      )
      await fixture.assertHeldUntil('beside', long.reply.validUntilMs)
    },
  },
  {
    name: 'frees only the permits of the lease that expired',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const claim = { mode: 'counted', permits: 2, limit: 4 } as const
      const long = await session.claimGranted('permits', claim)
      const { reply } = await session.claimGranted('permits', { ...claim, ttlMs: fixture.scaleLeaseMs(60) })
      // Renewing the long lease must not extend the short one.
      await renew(fixture, 'permits', long.id, 2 * LONG_LEASE_MS)
      const third = await fixture.runBefore(reply.validUntilMs, () => session.claimQueued('permits', claim))
      await session.pollUntilGranted(third)
      await session.claimBusy('permits', { ...claim, permits: 1 })
      assert.equal((await fixture.store.renew('permits', long.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'does not let an expired holder renew or release the lock of the next holder',
    async run(fixture) {
      const session = await fixture.openSession()
      const stale = await session.claimGranted('stale', { ttlMs: 60 })
      const next = await fixture.assertHeldUntil('stale', stale.reply.validUntilMs)
      assert.equal((await fixture.store.renew('stale', stale.id, LONG_LEASE_MS)).status, 'lost')
      assert.equal((await fixture.store.release('stale', stale.id)).status, 'absent')
      assert.equal((await fixture.store.release('stale', stale.id, { withdraw: true })).status, 'absent')
      assert.equal((await fixture.store.release('stale', stale.id, { keepMs: 1_000 })).status, 'absent')
      await fixture.assertHeld('stale')
      assert.deepEqual(await fixture.getHolderIds('stale'), [next.id])
      assert.equal((await fixture.peer.renew('stale', next.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'replies absent to a release after the lease expired',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('late', { ttlMs: 40 })
      await fixture.advance(140)
      assert.deepEqual(await fixture.store.release('late', id), { status: 'absent' })
      await fixture.assertFree('late')
    },
  },
  {
    name: 'replies lost to the renewal of a lost lock and does not recreate it',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('lost', { ttlMs: 60 })
      await fixture.advance(reply.validUntilMs - fixture.now() + 20)
      // A renewal for 1 ms only checks the state. The lease may expire slightly after `validUntilMs`.
      await fixture.pollUntil('the lease to expire', async () => (await fixture.store.renew('lost', id, 1)).status === 'lost' || undefined)
      assert.equal((await fixture.store.renew('lost', id, LONG_LEASE_MS)).status, 'lost')
      await fixture.assertFree('lost')
      const other = await session.claimGranted('lost')
      await fixture.store.release('lost', other.id)
      for (const lostId of [id, other.id, 'nobody.1'])
        assert.equal((await fixture.store.renew('lost', lostId, LONG_LEASE_MS)).status, 'lost')
      await fixture.assertFree('lost')
    },
  },
  {
    name: 'replies lost to a renewal from a waiter and keeps its queue position',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('waiter')
      const waiter = await session.claimQueued('waiter')
      assert.equal((await fixture.store.renew('waiter', waiter.id, LONG_LEASE_MS)).status, 'lost')
      assert.deepEqual(await fixture.getWaiterIds('waiter'), [waiter.id])
      await fixture.store.release('waiter', id)
      await session.acceptGrant(waiter)
    },
  },
]
