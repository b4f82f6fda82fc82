/** Conformance cases for claims with `steal`, which take the lock from its holders. */

import assert from 'node:assert/strict'
import { READER, skipUnless } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

const STEAL = { steal: true, queue: false } as const

export const stealCases = skipUnless('canSteal', [
  {
    name: 'grants the lock exclusively and notifies the previous holders',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const readers = [await local.claimGranted('loot', READER), await local.claimGranted('loot', READER)]
      const stealer = await remote.claimGranted('loot', STEAL)
      assert.deepEqual(await fixture.getHolderIds('loot'), [stealer.id])
      assert.notEqual(stealer.reply.othersWait, true, 'othersWait must not be true with no waiters')
      for (const { id, reply } of readers) {
        assert.ok(stealer.reply.fencingToken > reply.fencingToken, 'the token must increase')
        await fixture.waitFor(`the changed() notification for ${id}`, () => local.changedIds.includes(id) || undefined)
        assert.equal((await fixture.store.renew('loot', id, LONG_LEASE_MS)).status, 'lost')
        assert.deepEqual(await fixture.store.release('loot', id), { status: 'absent' })
      }
      const second = await local.claimGranted('loot', STEAL)
      await fixture.waitFor('the changed() notification for the first steal', () => remote.changedIds.includes(stealer.id) || undefined)
      assert.deepEqual(await fixture.getHolderIds('loot'), [second.id])
      await fixture.store.release('loot', second.id)
      await fixture.assertFree('loot')
    },
  },
  {
    name: 'bypasses waiters of any priority and preserves their order',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      await local.claimGranted('loot')
      const second = await local.claimQueued('loot')
      const first = await local.claimQueued('loot', { priority: 5 })
      const stealer = await remote.claimGranted('loot', STEAL)
      assert.notEqual(stealer.reply.othersWait, false, 'othersWait must not be false with waiters')
      assert.deepEqual(await fixture.getWaiterIds('loot'), [first.id, second.id])
      await fixture.peer.release('loot', stealer.id)
      await local.acceptGrant(first)
      assert.deepEqual(await fixture.getHolderIds('loot'), [first.id])
      await fixture.store.release('loot', first.id)
      await local.acceptGrant(second)
      await fixture.store.release('loot', second.id)
      await fixture.assertFree('loot')
    },
  },
  {
    name: 'grants a free lock',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('loot', STEAL)
      await fixture.assertHeld('loot')
      assert.deepEqual(await fixture.store.release('loot', id), { status: 'released' })
      await fixture.assertFree('loot')
    },
  },
  {
    name: 'returns the existing grant when the request is resent',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      await local.claimGranted('loot')
      const stealer = await remote.claimGranted('loot', STEAL)
      const resent = await remote.resend(stealer)
      assert.equal(resent.status === 'granted' && resent.fencingToken, stealer.reply.fencingToken)
      await remote.drainNotifications()
      assert.deepEqual(remote.changedIds, [], 'a resent request must not steal from itself')
    },
  },
  {
    name: 'steals the lock again when the request is resent after its lease expired',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const ttlMs = fixture.scaleLeaseMs(60)
      const stealer = await remote.claimGranted('loot', { ...STEAL, ttlMs })
      const next = await fixture.runBefore(stealer.reply.validUntilMs, () => local.claimQueued('loot'))
      await fixture.outlast(ttlMs)
      // The store has not noticed the expiry yet, because there has been no request since.
      const resent = await remote.send({ ...stealer.request, ttlMs: LONG_LEASE_MS })
      assert.ok(resent.reply.status === 'granted' && resent.reply.fencingToken > stealer.reply.fencingToken, 'expected a new grant')
      assert.equal((await local.resend(next)).status, 'waiting')
    },
  },
  {
    name: 'does not steal the lock for a canceled id',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('loot')
      const late = session.createRequest('loot', STEAL)
      await fixture.store.release('loot', late.id, { withdraw: true })
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      assert.equal((await fixture.store.renew('loot', id, LONG_LEASE_MS)).status, 'held')
    },
  },
])
