/** Conformance cases for `downgrade`, which atomically turns a writer into a reader. */

import assert from 'node:assert/strict'
import type { DowngradeReply } from '../../../../memory.js'
import { countedClaim, READER, type StoreFixture, skipUnless } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

async function downgrade(fixture: StoreFixture, id: string, fencingToken = 0, store = fixture.store): Promise<DowngradeReply | undefined> {
  return store.downgrade?.('page', id, fencingToken)
}

async function getClaimIds(fixture: StoreFixture): Promise<[held: string[], pending: string[]]> {
  const { held, pending } = await fixture.peer.query({ name: 'page' })
  return [held.map((record) => record.id).sort(), pending.map((record) => record.id)]
}

export const downgradeCases = skipUnless('canDowngrade', [
  {
    name: 'grants queued readers up to the first queued writer',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const writer = await local.claimGranted('page')
      const readers = [await remote.claimQueued('page', READER), await local.claimQueued('page', READER)] as const
      const other = await remote.claimQueued('page')
      const behind = await remote.claimQueued('page', READER)
      assert.deepEqual(await downgrade(fixture, writer.id, writer.reply.fencingToken), { status: 'held' })
      await remote.acceptGrant(readers[0])
      await local.acceptGrant(readers[1])
      assert.deepEqual(await getClaimIds(fixture), [[writer, ...readers].map(({ id }) => id).sort(), [other.id, behind.id]])
      for (const { mode, permits, limit } of await fixture.getHolders('page')) assert.deepEqual([mode, permits, limit], ['counted', 1, 0])
      for (const { id } of [writer, ...readers]) assert.deepEqual(await fixture.store.release('page', id), { status: 'released' })
      await remote.acceptGrant(other)
      await fixture.peer.release('page', other.id)
      await remote.acceptGrant(behind)
    },
  },
  {
    name: 'does not let a writer at the head of the queue acquire the lock during the downgrade',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const writer = await local.claimGranted('page')
      const other = await remote.claimQueued('page')
      assert.deepEqual(await downgrade(fixture, writer.id, writer.reply.fencingToken), { status: 'held' })
      assert.deepEqual(await getClaimIds(fixture), [[writer.id], [other.id]])
      await remote.claimBusy('page', READER, 'a new reader must not overtake the writer')
      await fixture.store.release('page', writer.id)
      await remote.acceptGrant(other)
    },
  },
  {
    name: 'preserves the lease and allows its renewal',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('page', { ttlMs: fixture.scaleLeaseMs(150) })
      await fixture.runBefore(reply.validUntilMs, () => downgrade(fixture, id, reply.fencingToken))
      await fixture.assertHeldUntil('page', reply.validUntilMs, reply.validUntilMs + 2_000)
      await fixture.store.forceRelease('page')
      const renewed = await session.claimGranted('page')
      await downgrade(fixture, renewed.id, renewed.reply.fencingToken)
      assert.equal((await fixture.store.renew('page', renewed.id, 2 * LONG_LEASE_MS)).status, 'held')
      assert.ok((await fixture.getHolders('page')).every(({ expiresInMs }) => expiresInMs > LONG_LEASE_MS))
      assert.deepEqual(await fixture.store.release('page', renewed.id), { status: 'released' })
      await fixture.assertFree('page')
    },
  },
  {
    name: 'gives later readers a larger token than the last one that the writer used',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const writer = await local.claimGranted('page')
      const lastToken = writer.reply.fencingToken + 10_000_000
      await downgrade(fixture, writer.id, lastToken)
      assert.deepEqual(await fixture.getHolderTokens('page'), [lastToken])
      const reader = await remote.claimGranted('page', READER)
      assert.ok(reader.reply.fencingToken > lastToken, `token ${reader.reply.fencingToken} must be larger than ${lastToken}`)
    },
  },
  {
    name: 'is idempotent and has no effect on a reader',
    async run(fixture) {
      const session = await fixture.openSession()
      const writer = await session.claimGranted('page')
      const stores = [fixture.store, fixture.peer, fixture.store]
      const replies = await Promise.all(stores.map((store) => downgrade(fixture, writer.id, 0, store)))
      assert.deepEqual(replies, [{ status: 'held' }, { status: 'held' }, { status: 'held' }])
      const reader = await session.claimGranted('page', READER)
      assert.deepEqual(await downgrade(fixture, reader.id), { status: 'held' })
      assert.deepEqual((await getClaimIds(fixture))[0], [reader.id, writer.id].sort())
      for (const { id } of [writer, reader]) assert.deepEqual(await fixture.store.release('page', id), { status: 'released' })
      await fixture.assertFree('page')
    },
  },
  {
    name: 'replies lost to an id that does not hold the lock',
    async run(fixture) {
      const session = await fixture.openSession()
      assert.deepEqual(await downgrade(fixture, 'nobody.1'), { status: 'lost' })
      const released = await session.claimGranted('page')
      await fixture.store.release('page', released.id)
      const writer = await session.claimGranted('page')
      const waiter = await session.claimQueued('page', READER)
      for (const id of [released.id, waiter.id, 'stranger.1']) assert.deepEqual(await downgrade(fixture, id), { status: 'lost' })
      assert.deepEqual(await getClaimIds(fixture), [[writer.id], [waiter.id]])
      assert.equal((await fixture.getHolders('page'))[0]?.mode, 'exclusive')
    },
  },
  {
    name: 'replies conflict and changes nothing while semaphore claims wait',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const writer = await session.claimGranted('page')
      const waiter = await session.claimQueued('page', countedClaim(1, 3))
      assert.deepEqual(await downgrade(fixture, writer.id), { status: 'conflict', limit: 3 })
      assert.deepEqual(await getClaimIds(fixture), [[writer.id], [waiter.id]])
      assert.equal((await fixture.getHolders('page'))[0]?.mode, 'exclusive')
      await fixture.store.release('page', waiter.id, { withdraw: true })
      assert.deepEqual(await downgrade(fixture, writer.id), { status: 'held' }, 'the downgrade must succeed after the waiter cancels')
    },
  },
])
