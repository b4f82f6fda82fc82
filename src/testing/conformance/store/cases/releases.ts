/** Conformance cases for `release`: repeated, by a non-holder, delayed with `keepMs`, and canceling a claim with `withdraw`. */

import assert from 'node:assert/strict'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

/** Asserts that releasing this id changes neither the holders nor the waiters. */
async function assertReleaseIgnored(fixture: StoreFixture, name: string, id: string): Promise<void> {
  const readState = async () => {
    const { held, pending } = await fixture.peer.query({ name })
    return [held.map((record) => [record.id, record.fencingToken]), pending.map((record) => record.id)]
  }
  const before = await readState()
  for (const options of [undefined, { keepMs: 50 }, {}]) {
    assert.deepEqual(await fixture.store.release(name, id, options), { status: 'absent' })
    assert.deepEqual(await fixture.peer.release(name, id, options), { status: 'absent' })
  }
  assert.deepEqual(await readState(), before)
}

export const releaseCases: StoreCase[] = [
  {
    name: 'ignores a release by an unknown id, by a waiter, or by an id that shares a prefix with the holder',
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('wrong')
      const waiter = await session.claimQueued('wrong')
      for (const id of ['stranger.1', waiter.id, `${holder.id}0`, `${session.name}.0`]) await assertReleaseIgnored(fixture, 'wrong', id)
      assert.equal((await fixture.store.renew('wrong', holder.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'replies absent to a second release and does not affect the next holder',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('twice')
      const next = await session.claimQueued('twice')
      assert.deepEqual(await fixture.store.release('twice', first.id), { status: 'released' })
      await session.acceptGrant(next)
      await assertReleaseIgnored(fixture, 'twice', first.id)
      await fixture.assertHeld('twice')
    },
  },
  {
    name: 'replies released to exactly one of several concurrent releases',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('both', countedClaim(1, 3))
      await session.claimGranted('both', countedClaim(1, 3))
      await session.claimGranted('both', countedClaim(1, 3))
      const replies = await Promise.all([fixture.store, fixture.peer, fixture.store].map((store) => store.release('both', id)))
      assert.deepEqual(replies.map((reply) => reply.status).sort(), ['absent', 'absent', 'released'])
      await session.claimGranted('both', countedClaim(1, 3))
      await session.claimBusy('both', countedClaim(1, 3), 'only one permit may be freed')
    },
  },
  {
    name: 'replies lost to a renewal after the release',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('done')
      await fixture.store.release('done', id)
      assert.equal((await fixture.store.renew('done', id, LONG_LEASE_MS)).status, 'lost')
      await fixture.assertFree('done')
    },
  },
  {
    name: 'creates no state when an unused lock is released or renewed',
    async run(fixture) {
      assert.deepEqual(await fixture.store.release('unused', 'nobody.1'), { status: 'absent' })
      assert.deepEqual(await fixture.store.renew('unused', 'nobody.1', LONG_LEASE_MS), { status: 'lost' })
      assert.equal(await fixture.store.forceRelease('unused'), 0)
      await fixture.assertFree('unused')
    },
  },
  {
    name: 'keeps the lock held for keepMs and then frees it',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('kept')
      const beforeMs = fixture.now()
      assert.deepEqual(await fixture.store.release('kept', id, { keepMs: 1_000 }), { status: 'released' })
      await fixture.runBefore(beforeMs + 1_000, () => fixture.assertHeld('kept'))
      await fixture.assertHeldUntil('kept', beforeMs + 1_000)
      assert.ok(fixture.now() < beforeMs + 10_000, 'the lock must not stay held for the rest of the lease')
    },
  },
  {
    name: 'keeps the lock held for keepMs even if the lease would have expired earlier',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('kept', { ttlMs: fixture.scaleLeaseMs(60) })
      const beforeMs = fixture.now()
      const keepMs = fixture.scaleLeaseMs(250)
      await fixture.runBefore(reply.validUntilMs, () => fixture.store.release('kept', id, { keepMs }))
      await fixture.assertHeldUntil('kept', beforeMs + keepMs)
    },
  },
  {
    name: 'grants the lock to a waiter only after keepMs',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('kept')
      const next = await session.claimQueued('kept')
      const beforeMs = fixture.now()
      const keptUntilMs = beforeMs + fixture.scaleLeaseMs(100)
      await fixture.store.release('kept', id, { keepMs: fixture.scaleLeaseMs(100) })
      const resent = await fixture.runBefore(keptUntilMs, () => session.resend(next))
      assert.equal(resent.status, 'waiting')
      await session.pollUntilGranted(next)
      assert.ok(fixture.now() >= keptUntilMs, 'the waiter must not be granted before keepMs elapses')
    },
  },
  {
    name: 'applies keepMs only to the released permits',
    async run(fixture) {
      const session = await fixture.openSession()
      const long = await session.claimGranted('kept', READER)
      const short = await session.claimGranted('kept', READER)
      await fixture.store.release('kept', short.id, { keepMs: 60 })
      await fixture.pollUntil('keepMs to elapse', async () => (await fixture.getHolders('kept')).length === 1)
      assert.equal((await fixture.store.renew('kept', long.id, LONG_LEASE_MS)).status, 'held')
      await fixture.assertHeld('kept')
    },
  },
  {
    name: 'does not let the former holder renew or release the lock during keepMs',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('kept', { ttlMs: 60_000 })
      const keepMs = fixture.scaleLeaseMs(500)
      const keptUntilMs = fixture.now() + keepMs
      await fixture.store.release('kept', id, { keepMs })
      assert.deepEqual(await fixture.store.renew('kept', id, 60_000), { status: 'lost' })
      assert.deepEqual(await fixture.store.release('kept', id), { status: 'absent' })
      await fixture.runBefore(keptUntilMs, () => fixture.assertHeld('kept'))
      await fixture.pollUntil('keepMs to elapse', async () => (await fixture.getHolders('kept')).length === 0)
      await fixture.assertFree('kept')
    },
  },
  {
    name: 'removes a canceled waiter from the queue and does not notify it',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('abort')
      const canceled = await session.claimQueued('abort')
      const next = await session.claimQueued('abort')
      assert.deepEqual(await fixture.store.release('abort', canceled.id, { withdraw: true }), { status: 'absent' })
      assert.deepEqual(await fixture.getWaiterIds('abort'), [next.id])
      await fixture.store.release('abort', id)
      await session.acceptGrant(next)
      assert.deepEqual(await session.getNotifiedIds([canceled, next]), [next.id])
      await fixture.store.release('abort', next.id)
      await fixture.assertFree('abort')
    },
  },
  {
    name: 'passes the grant to the next waiter if a waiter cancels just as it is granted',
    async run(fixture) {
      const session = await fixture.openSession()
      for (const isConcurrent of [true, false]) {
        const { id } = await session.claimGranted('abort')
        const canceled = await session.claimQueued('abort')
        const next = await session.claimQueued('abort')
        const released = fixture.store.release('abort', id)
        if (!isConcurrent) await released
        const cancel = () => fixture.store.release('abort', canceled.id, { withdraw: true })
        await Promise.all([released, cancel(), cancel()])
        await session.acceptGrant(next)
        assert.deepEqual(await fixture.getHolderIds('abort'), [next.id])
        await fixture.store.release('abort', next.id)
        await fixture.assertFree('abort')
      }
    },
  },
  {
    name: 'releases the lock when a holder is canceled',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('abort')
      const next = await session.claimQueued('abort')
      await fixture.store.release('abort', first.id)
      const { grant } = await session.waitForGrant(next.id)
      const reply = await fixture.runBefore(grant.validUntilMs, () => fixture.store.release('abort', next.id, { withdraw: true }))
      assert.deepEqual(reply, { status: 'released' })
      await fixture.assertFree('abort')
    },
  },
  {
    name: 'replies withdrawn to a request that arrives after its cancellation, without affecting other claims',
    async run(fixture) {
      const session = await fixture.openSession()
      const late = session.createRequest('late')
      assert.deepEqual(await fixture.store.release('late', late.id, { withdraw: true }), { status: 'absent' })
      assert.deepEqual(await fixture.store.release('late', late.id, { withdraw: true }), { status: 'absent' })
      await fixture.assertFree('late')
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      const { id } = await session.claimGranted('late')
      assert.deepEqual((await session.send({ ...late, queue: false })).reply, { status: 'withdrawn' })
      const next = await session.claimQueued('late')
      await fixture.store.release('late', id)
      await session.acceptGrant(next)
      await fixture.store.release('late', next.id)
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      assert.equal((await fixture.store.renew('late', late.id, LONG_LEASE_MS)).status, 'lost')
      await fixture.assertFree('late')
    },
  },
  {
    name: 'still replies withdrawn while the lock is held and after forceRelease',
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('late', { ttlMs: 60 })
      const late = session.createRequest('late')
      await fixture.store.release('late', late.id, { withdraw: true })
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      const next = await fixture.assertHeldUntil('late', holder.reply.validUntilMs)
      assert.equal(await fixture.store.forceRelease('late'), 1)
      assert.equal((await fixture.peer.renew('late', next.id, LONG_LEASE_MS)).status, 'lost')
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
    },
  },
]
