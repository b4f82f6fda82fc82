/** Claims that take the name from its holders. */

import assert from 'node:assert/strict'
import type { StoreHarness } from './harness.js'
import { type Lab, READER, type StoreCase } from './lab.js'
import { LONG_MS } from './session.js'

const STEAL = { steal: true, queue: false } as const

function needsSteal(harness: StoreHarness): string | undefined {
  return harness.canSteal ? undefined : 'the harness does not say that the store lets claims steal'
}

async function ids(lab: Lab, name: string): Promise<string[]> {
  return (await lab.held(name)).map((one) => one.id)
}

const cases: Omit<StoreCase, 'skip'>[] = [
  {
    name: 'whoever steals a name has it alone, and those who held it hear of that',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const readers = [await here.take('loot', READER), await here.take('loot', READER)]
      const thief = await there.take('loot', STEAL)
      assert.deepEqual(await ids(lab, 'loot'), [thief.id])
      assert.notEqual(thief.reply.othersWait, true, 'nobody waits')
      for (const { id, reply } of readers) {
        assert.ok(thief.reply.fencingToken > reply.fencingToken, 'the token is larger')
        await lab.arrival(`the news for ${id}`, () => here.changes.includes(id) || undefined)
        assert.equal((await lab.store.renew('loot', id, LONG_MS)).status, 'lost')
        assert.deepEqual(await lab.store.release('loot', id), { status: 'absent' })
      }
      const second = await here.take('loot', STEAL)
      await lab.arrival('the news for the thief', () => there.changes.includes(thief.id) || undefined)
      assert.deepEqual(await ids(lab, 'loot'), [second.id])
      await lab.store.release('loot', second.id)
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a thief goes before those who wait, whatever their priority, and they keep their order',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      await here.take('loot')
      const second = await here.wait('loot')
      const first = await here.wait('loot', { priority: 5 })
      const thief = await there.take('loot', STEAL)
      assert.notEqual(thief.reply.othersWait, false, 'others wait')
      assert.deepEqual(
        (await lab.pending('loot')).map((one) => one.id),
        [first.id, second.id],
      )
      await lab.peer.release('loot', thief.id)
      await here.enters(first)
      assert.deepEqual(await ids(lab, 'loot'), [first.id])
      await lab.store.release('loot', first.id)
      await here.enters(second)
      await lab.store.release('loot', second.id)
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a name that nobody holds is stolen from nobody',
    async run(lab) {
      const session = await lab.session()
      const { id } = await session.take('loot', STEAL)
      await lab.assertTaken('loot')
      assert.deepEqual(await lab.store.release('loot', id), { status: 'released' })
      await lab.assertFree('loot')
    },
  },
  {
    name: 'a request to steal that is sent again finds its own grant',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      await here.take('loot')
      const thief = await there.take('loot', STEAL)
      const again = await there.again(thief)
      assert.equal(again.status === 'granted' && again.fencingToken, thief.reply.fencingToken)
      await there.hasHeardAll()
      assert.deepEqual(there.changes, [], 'nothing was taken from it')
    },
  },
  {
    name: 'a request to steal that is sent again after its lease has ended steals again',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const ttlMs = lab.brief(60)
      const thief = await there.take('loot', { ...STEAL, ttlMs })
      const next = await lab.before(thief.reply.validUntilMs, () => here.wait('loot'))
      await lab.pass(ttlMs + 20)
      // No request has made the store notice the end of the lease.
      const again = await there.send({ ...thief.request, ttlMs: LONG_MS })
      assert.ok(again.reply.status === 'granted' && again.reply.fencingToken > thief.reply.fencingToken, 'it has it again')
      assert.equal((await here.again(next)).status, 'waiting')
    },
  },
  {
    name: 'an id that was withdrawn steals nothing',
    async run(lab) {
      const session = await lab.session()
      const { id } = await session.take('loot')
      const late = session.request('loot', STEAL)
      await lab.store.release('loot', late.id, { withdraw: true })
      assert.deepEqual((await session.send(late)).reply, { status: 'withdrawn' })
      assert.equal((await lab.store.renew('loot', id, LONG_MS)).status, 'held')
    },
  },
]

export const stealCases: StoreCase[] = cases.map((one) => ({ ...one, skip: needsSteal }))
