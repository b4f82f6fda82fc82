/** Releases: once, twice, by others, with a delay, and of claims that were never answered. */

import assert from 'node:assert/strict'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

/** Checks that releases with this id change neither holders nor waiters. */
async function assertPowerless(lab: StoreFixture, name: string, id: string): Promise<void> {
  const state = async () => {
    const { held, pending } = await lab.peer.query({ name })
    return [held.map((one) => [one.id, one.fencingToken]), pending.map((one) => one.id)]
  }
  const before = await state()
  for (const options of [undefined, { keepMs: 50 }, {}]) {
    assert.deepEqual(await lab.store.release(name, id, options), { status: 'absent' })
    assert.deepEqual(await lab.peer.release(name, id, options), { status: 'absent' })
  }
  assert.deepEqual(await state(), before)
}

export const releaseCases: StoreCase[] = [
  {
    name: 'whoever holds nothing releases nothing: a stranger, a waiter, an id that only begins alike',
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('wrong')
      const waiter = await session.claimQueued('wrong')
      for (const id of ['stranger.1', waiter.id, `${holder.id}0`, `${session.name}.0`]) await assertPowerless(lab, 'wrong', id)
      assert.equal((await lab.store.renew('wrong', holder.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'released twice: absent the second time, and no harm to the next holder',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('twice')
      const next = await session.claimQueued('twice')
      assert.deepEqual(await lab.store.release('twice', first.id), { status: 'released' })
      await session.acceptGrant(next)
      await assertPowerless(lab, 'twice', first.id)
      await lab.assertHeld('twice')
    },
  },
  {
    name: 'released twice at once: one of them did it',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const claims = [
        await session.claimGranted('both', countedClaim(1, 3)),
        await session.claimGranted('both', countedClaim(1, 3)),
        await session.claimGranted('both', countedClaim(1, 3)),
      ]
      const first = claims[0]!.id
      const replies = await Promise.all([
        lab.store.release('both', first),
        lab.peer.release('both', first),
        lab.store.release('both', first),
      ])
      assert.deepEqual(replies.map((reply) => reply.status).sort(), ['absent', 'absent', 'released'])
      await session.claimGranted('both', countedClaim(1, 3))
      assert.equal((await session.claim('both', { ...countedClaim(1, 3), queue: false })).reply.status, 'busy', 'one permit was freed')
    },
  },
  {
    name: 'whoever has released has nothing to renew',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('done')
      await lab.store.release('done', id)
      assert.equal((await lab.store.renew('done', id, LONG_LEASE_MS)).status, 'lost')
      await lab.assertFree('done')
    },
  },
  {
    name: 'an unused name: nothing to release, nothing to renew, nothing left behind',
    async run(lab) {
      assert.deepEqual(await lab.store.release('unused', 'nobody.1'), { status: 'absent' })
      assert.deepEqual(await lab.store.renew('unused', 'nobody.1', LONG_LEASE_MS), { status: 'lost' })
      assert.equal(await lab.store.forceRelease('unused'), 0)
      await lab.assertFree('unused')
    },
  },
  {
    name: 'a kept name stays taken for that long, then lets go by itself',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('kept')
      const beforeMs = lab.now()
      assert.deepEqual(await lab.store.release('kept', id, { keepMs: 1_000 }), { status: 'released' })
      await lab.runBefore(beforeMs + 1_000, () => lab.assertHeld('kept'))
      await lab.assertHeldUntil('kept', beforeMs + 1_000)
      assert.ok(lab.now() < beforeMs + 10_000, 'not until the end of the lease')
    },
  },
  {
    name: 'a kept name is taken for longer than its lease would have lasted, if need be',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('kept', { ttlMs: lab.scaleLeaseMs(60) })
      const beforeMs = lab.now()
      const keepMs = lab.scaleLeaseMs(250)
      await lab.runBefore(reply.validUntilMs, () => lab.store.release('kept', id, { keepMs }))
      await lab.assertHeldUntil('kept', beforeMs + keepMs)
    },
  },
  {
    name: 'a name is kept from those who wait as well, and goes to them afterwards',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('kept')
      const next = await session.claimQueued('kept')
      const beforeMs = lab.now()
      const keptUntilMs = beforeMs + lab.scaleLeaseMs(100)
      await lab.store.release('kept', id, { keepMs: lab.scaleLeaseMs(100) })
      const again = await lab.runBefore(keptUntilMs, () => session.resend(next))
      assert.equal(again.status, 'waiting')
      await session.pollUntilGranted(next)
      assert.ok(lab.now() >= keptUntilMs, 'not before')
    },
  },
  {
    name: 'kept permits are those of the one who released, and the others go on',
    async run(lab) {
      const session = await lab.openSession()
      const long = await session.claimGranted('kept', READER)
      const short = await session.claimGranted('kept', READER)
      await lab.store.release('kept', short.id, { keepMs: 60 })
      await lab.pollUntil('the end of the kept one', async () => (await lab.getHolders('kept')).length === 1)
      assert.equal((await lab.store.renew('kept', long.id, LONG_LEASE_MS)).status, 'held')
      await lab.assertHeld('kept')
    },
  },
  {
    name: "a kept name is nobody's: it can be neither renewed nor released",
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('kept', { ttlMs: 60_000 })
      const keptUntilMs = lab.now() + 1_000
      await lab.store.release('kept', id, { keepMs: 1_000 })
      assert.deepEqual(await lab.store.renew('kept', id, 60_000), { status: 'lost' })
      assert.deepEqual(await lab.store.release('kept', id), { status: 'absent' })
      await lab.runBefore(keptUntilMs, () => lab.assertHeld('kept'))
      await lab.pollUntil('the end of the kept lease', async () => (await lab.getHolders('kept')).length === 0)
      await lab.assertFree('kept')
    },
  },
  {
    name: 'a waiter that is withdrawn is out of the queue, and is not told later',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('abort')
      const gone = await session.claimQueued('abort')
      const next = await session.claimQueued('abort')
      assert.deepEqual(await lab.store.release('abort', gone.id, { withdraw: true }), { status: 'absent' })
      assert.deepEqual(
        (await lab.getWaiters('abort')).map((one) => one.id),
        [next.id],
      )
      await lab.store.release('abort', id)
      await session.acceptGrant(next)
      assert.deepEqual(await session.getNotifiedIds([gone, next]), [next.id])
      await lab.store.release('abort', next.id)
      await lab.assertFree('abort')
    },
  },
  {
    name: 'a waiter that is withdrawn just as it was granted passes the grant on',
    async run(lab) {
      const session = await lab.openSession()
      for (const atOnce of [true, false]) {
        const { id } = await session.claimGranted('abort')
        const gone = await session.claimQueued('abort')
        const next = await session.claimQueued('abort')
        const released = lab.store.release('abort', id)
        if (!atOnce) await released
        const withdrawn = [lab.store.release('abort', gone.id, { withdraw: true }), lab.store.release('abort', gone.id, { withdraw: true })]
        await Promise.all([released, ...withdrawn])
        await session.acceptGrant(next)
        assert.deepEqual(
          (await lab.getHolders('abort')).map((one) => one.id),
          [next.id],
        )
        await lab.store.release('abort', next.id)
        await lab.assertFree('abort')
      }
    },
  },
  {
    name: 'a holder that is withdrawn has released',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('abort')
      const next = await session.claimQueued('abort')
      await lab.store.release('abort', first.id)
      const { grant } = await session.waitForGrant(next.id)
      const reply = await lab.runBefore(grant.validUntilMs, () => lab.store.release('abort', next.id, { withdraw: true }))
      assert.deepEqual(reply, { status: 'released' })
      await lab.assertFree('abort')
    },
  },
  {
    name: 'a request that comes after its withdrawal is refused, and harms nobody',
    async run(lab) {
      const session = await lab.openSession()
      const late = session.createRequest('late')
      assert.deepEqual(await lab.store.release('late', late.id, { withdraw: true }), { status: 'absent' })
      assert.deepEqual(await lab.store.release('late', late.id, { withdraw: true }), { status: 'absent' })
      await lab.assertFree('late')
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      const { id } = await session.claimGranted('late')
      assert.deepEqual((await session.send({ ...late, queue: false })).reply, { status: 'withdrawn' })
      const next = await session.claimQueued('late')
      await lab.store.release('late', id)
      await session.acceptGrant(next)
      await lab.store.release('late', next.id)
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      assert.equal((await lab.store.renew('late', late.id, LONG_LEASE_MS)).status, 'lost')
      await lab.assertFree('late')
    },
  },
  {
    name: 'a request that comes after its withdrawal is refused while the name is taken, too, and after a release by force',
    async run(lab) {
      const session = await lab.openSession()
      const holder = await session.claimGranted('late', { ttlMs: 60 })
      const late = session.createRequest('late')
      await lab.store.release('late', late.id, { withdraw: true })
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      const next = await lab.assertHeldUntil('late', holder.reply.validUntilMs)
      assert.equal(await lab.store.forceRelease('late'), 1)
      assert.equal((await lab.peer.renew('late', next.id, LONG_LEASE_MS)).status, 'lost')
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
    },
  },
]
