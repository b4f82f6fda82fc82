/** Claims that take the name from its holders. */

import assert from 'node:assert/strict'
import { READER, type StoreCase, type StoreFixture } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import { LONG_LEASE_MS } from '../session.js'

const STEAL = { steal: true, queue: false } as const

function needsSteal(harness: StoreHarness): string | undefined {
  return harness.canSteal ? undefined : 'the harness does not say that the store lets claims steal'
}

async function ids(lab: StoreFixture, name: string): Promise<string[]> {
  return (await lab.getHolders(name)).map((one) => one.id)
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'whoever steals a name has it alone, and those who held it hear of that',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const readers = [await here.claimGranted('loot', READER), await here.claimGranted('loot', READER)]
      const thief = await there.claimGranted('loot', STEAL)
      assert.deepEqual(await ids(lab, 'loot'), [thief.id])
      assert.notEqual(thief.reply.othersWait, true, 'nobody waits')
      for (const { id, reply } of readers) {
        assert.ok(thief.reply.fencingToken > reply.fencingToken, 'the token is larger')
        await lab.waitFor(`the news for ${id}`, () => here.changedIds.includes(id) || undefined)
        assert.equal((await lab.store.renew('loot', id, LONG_LEASE_MS)).status, 'lost')
        assert.deepEqual(await lab.store.release('loot', id), { status: 'absent' })
      }
      const second = await here.claimGranted('loot', STEAL)
      await lab.waitFor('the news for the thief', () => there.changedIds.includes(thief.id) || undefined)
      assert.deepEqual(await ids(lab, 'loot'), [second.id])
      await lab.store.release('loot', second.id)
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a thief goes before those who wait, whatever their priority, and they keep their order',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await here.claimGranted('loot')
      const second = await here.claimQueued('loot')
      const first = await here.claimQueued('loot', { priority: 5 })
      const thief = await there.claimGranted('loot', STEAL)
      assert.notEqual(thief.reply.othersWait, false, 'others wait')
      assert.deepEqual(
        (await lab.getWaiters('loot')).map((one) => one.id),
        [first.id, second.id],
      )
      await lab.peer.release('loot', thief.id)
      await here.acceptGrant(first)
      assert.deepEqual(await ids(lab, 'loot'), [first.id])
      await lab.store.release('loot', first.id)
      await here.acceptGrant(second)
      await lab.store.release('loot', second.id)
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a name that nobody holds is stolen from nobody',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('loot', STEAL)
      await lab.assertHeld('loot')
      assert.deepEqual(await lab.store.release('loot', id), { status: 'released' })
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a request to steal that is sent again finds its own grant',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      await here.claimGranted('loot')
      const thief = await there.claimGranted('loot', STEAL)
      const again = await there.resend(thief)
      assert.equal(again.status === 'granted' && again.fencingToken, thief.reply.fencingToken)
      await there.drainNotifications()
      assert.deepEqual(there.changedIds, [], 'nothing was taken from it')
    },
  },
  {
    name: 'a request to steal that is sent again after its lease has ended steals again',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const ttlMs = lab.scaleLeaseMs(60)
      const thief = await there.claimGranted('loot', { ...STEAL, ttlMs })
      const next = await lab.runBefore(thief.reply.validUntilMs, () => here.claimQueued('loot'))
      await lab.advance(ttlMs + 20)
      // No request has made the store notice the end of the lease.
      const again = await there.send({ ...thief.request, ttlMs: LONG_LEASE_MS })
      assert.ok(again.reply.status === 'granted' && again.reply.fencingToken > thief.reply.fencingToken, 'it has it again')
      assert.equal((await here.resend(next)).status, 'waiting')
    },
  },
  {
    name: 'an id that was withdrawn steals nothing',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('loot')
      const late = session.createRequest('loot', STEAL)
      await lab.store.release('loot', late.id, { withdraw: true })
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      assert.equal((await lab.store.renew('loot', id, LONG_LEASE_MS)).status, 'held')
    },
  },
]

export const stealCases: StoreCase[] = cases.map((one) => ({ ...one, skip: needsSteal }))
