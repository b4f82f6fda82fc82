/** Writers that become readers, without the name being free in between. */

import assert from 'node:assert/strict'
import type { DowngradeReply } from '../../../../memory.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import { LONG_LEASE_MS } from '../session.js'

function needsDowngrade(harness: StoreHarness): string | undefined {
  return harness.canDowngrade ? undefined : 'the harness does not say that the store makes writers readers'
}

async function downgrade(lab: StoreFixture, id: string, fencingToken = 0, store = lab.store): Promise<DowngradeReply | undefined> {
  return store.downgrade?.('page', id, fencingToken)
}

async function ids(lab: StoreFixture): Promise<[held: string[], pending: string[]]> {
  const { held, pending } = await lab.peer.query({ name: 'page' })
  return [held.map((one) => one.id).sort(), pending.map((one) => one.id)]
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'readers who wait enter beside who was the writer; a writer, and who waits behind it, do not',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const writer = await here.claimGranted('page')
      const readers = [await there.claimQueued('page', READER), await here.claimQueued('page', READER)] as const
      const other = await there.claimQueued('page')
      const behind = await there.claimQueued('page', READER)
      assert.deepEqual(await downgrade(lab, writer.id, writer.reply.fencingToken), { status: 'held' })
      await there.acceptGrant(readers[0])
      await here.acceptGrant(readers[1])
      assert.deepEqual(await ids(lab), [[writer, ...readers].map(({ id }) => id).sort(), [other.id, behind.id]])
      for (const { mode, permits, limit } of await lab.getHolders('page')) assert.deepEqual([mode, permits, limit], ['counted', 1, 0])
      for (const { id } of [writer, ...readers]) assert.deepEqual(await lab.store.release('page', id), { status: 'released' })
      await there.acceptGrant(other)
      await lab.peer.release('page', other.id)
      await there.acceptGrant(behind)
    },
  },
  {
    name: 'a writer that is first in the queue does not get in between',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const writer = await here.claimGranted('page')
      const other = await there.claimQueued('page')
      assert.deepEqual(await downgrade(lab, writer.id, writer.reply.fencingToken), { status: 'held' })
      assert.deepEqual(await ids(lab), [[writer.id], [other.id]])
      assert.equal((await there.claim('page', { ...READER, queue: false })).reply.status, 'busy', 'nor does who comes behind it')
      await lab.store.release('page', writer.id)
      await there.acceptGrant(other)
    },
  },
  {
    name: 'the lease is what it was, and can be renewed',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('page', { ttlMs: lab.scaleLeaseMs(150) })
      await lab.runBefore(reply.validUntilMs, () => downgrade(lab, id, reply.fencingToken))
      await lab.assertHeldUntil('page', reply.validUntilMs, reply.validUntilMs + 2_000)
      await lab.store.forceRelease('page')
      const renewed = await session.claimGranted('page')
      await downgrade(lab, renewed.id, renewed.reply.fencingToken)
      assert.equal((await lab.store.renew('page', renewed.id, 2 * LONG_LEASE_MS)).status, 'held')
      assert.ok((await lab.getHolders('page')).every(({ expiresInMs }) => expiresInMs > LONG_LEASE_MS))
      assert.deepEqual(await lab.store.release('page', renewed.id), { status: 'released' })
      await lab.assertFree('page')
    },
  },
  {
    name: 'readers who come afterwards have larger tokens than the last that the writer used',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const writer = await here.claimGranted('page')
      const lastToken = writer.reply.fencingToken + 10_000_000
      await downgrade(lab, writer.id, lastToken)
      assert.deepEqual(
        (await lab.getHolders('page')).map((one) => one.fencingToken),
        [lastToken],
      )
      const reader = await there.claimGranted('page', READER)
      assert.ok(reader.reply.fencingToken > lastToken, `${reader.reply.fencingToken} after ${lastToken}`)
    },
  },
  {
    name: 'a reader stays one: the same said again changes nothing',
    async run(lab) {
      const session = await lab.openSession()
      const writer = await session.claimGranted('page')
      const replies = await Promise.all([downgrade(lab, writer.id), downgrade(lab, writer.id, 0, lab.peer), downgrade(lab, writer.id)])
      assert.deepEqual(replies, [{ status: 'held' }, { status: 'held' }, { status: 'held' }])
      const reader = await session.claimGranted('page', READER)
      assert.deepEqual(await downgrade(lab, reader.id), { status: 'held' })
      assert.deepEqual((await ids(lab))[0], [reader.id, writer.id].sort())
      for (const { id } of [writer, reader]) assert.deepEqual(await lab.store.release('page', id), { status: 'released' })
      await lab.assertFree('page')
    },
  },
  {
    name: 'whoever holds nothing makes nobody a reader',
    async run(lab) {
      const session = await lab.openSession()
      assert.deepEqual(await downgrade(lab, 'nobody.1'), { status: 'lost' })
      const gone = await session.claimGranted('page')
      await lab.store.release('page', gone.id)
      const writer = await session.claimGranted('page')
      const waiter = await session.claimQueued('page', READER)
      for (const id of [gone.id, waiter.id, 'stranger.1']) assert.deepEqual(await downgrade(lab, id), { status: 'lost' })
      assert.deepEqual(await ids(lab), [[writer.id], [waiter.id]])
      assert.equal((await lab.getHolders('page'))[0]?.mode, 'exclusive')
    },
  },
  {
    name: 'while others want permits of a limit it is a conflict, and nothing changes',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const writer = await session.claimGranted('page')
      const waiter = await session.claimQueued('page', countedClaim(1, 3))
      assert.deepEqual(await downgrade(lab, writer.id), { status: 'conflict', limit: 3 })
      assert.deepEqual(await ids(lab), [[writer.id], [waiter.id]])
      assert.equal((await lab.getHolders('page'))[0]?.mode, 'exclusive')
      await lab.store.release('page', waiter.id, { withdraw: true })
      assert.deepEqual(await downgrade(lab, writer.id), { status: 'held' }, 'when they have gone, it is none')
    },
  },
]

export const downgradeCases: StoreCase[] = cases.map((one) => ({ ...one, skip: needsDowngrade }))
