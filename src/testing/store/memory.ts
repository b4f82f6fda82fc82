/** A server whose memory is full. It may refuse new claims, but holders and waiters go on as before. */

import assert from 'node:assert/strict'
import type { StoreHarness } from './harness.js'
import { READER, type StoreCase } from './lab.js'
import { comes, EITHER, learns, needsOutcomes } from './outcomes.js'
import { LONG_MS } from './session.js'

type Need = (harness: StoreHarness) => string | undefined
const needsFullMemory: Need = (harness) => (harness.fillMemory === undefined ? "the harness can not fill the server's memory" : undefined)
const needsDowngrade: Need = (harness) => (harness.canDowngrade ? undefined : 'the harness does not say that the store has downgrade()')

const cases: (Omit<StoreCase, 'skip'> & { readonly need?: Need })[] = [
  {
    name: 'a lock is renewed, also by whom it was handed to inside its process',
    async run(lab) {
      const session = await lab.session()
      const { id, reply } = await session.take('work')
      const readers = [await session.take('shared', READER), await session.take('shared', READER)]
      const held = await lab.whileFull(async () => {
        const replies = [await lab.store.renew('work', id, LONG_MS)]
        for (const [name, one] of [['work', { id, reply }] as const, ...readers.map((reader) => ['shared', reader] as const)]) {
          const successor = { fencingToken: one.reply.fencingToken + 1, info: 'successor' }
          replies.push(await lab.store.renew(name, one.id, LONG_MS, successor))
        }
        return replies
      })
      assert.deepEqual(new Set(held.map(({ status }) => status)), new Set(['held']))
      assert.deepEqual(
        (await lab.held('work')).map(({ fencingToken, info }) => [fencingToken, info]),
        [[reply.fencingToken + 1, 'successor']],
      )
    },
  },
  {
    name: 'a lock is released, with the last token that was used, and the next waiter has it',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id, reply } = await here.take('work')
      const next = await there.wait('work')
      const fencingToken = reply.fencingToken + 1
      await lab.whileFull(async () => {
        assert.deepEqual(await lab.store.release('work', id, { fencingToken }), { status: 'released' })
        assert.ok((await there.enters(next)).fencingToken > fencingToken)
        assert.deepEqual(await lab.peer.release('work', next.id, { keepMs: LONG_MS }), { status: 'released' })
      })
      await lab.assertTaken('work')
    },
  },
  {
    name: 'whoever waits keeps his place',
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work')
      const waiters = [await there.wait('work'), await here.wait('work')]
      await lab.whileFull(async () => {
        assert.equal((await there.again(waiters[0] as (typeof waiters)[0])).status, 'waiting')
        assert.equal((await here.again(waiters[1] as (typeof waiters)[0])).status, 'waiting')
      })
      assert.deepEqual(
        (await lab.pending('work')).map((one) => one.id),
        waiters.map((one) => one.id),
      )
      await lab.store.release('work', id)
    },
  },
  {
    name: 'a claim that was given up is not granted, should its request come later',
    async run(lab) {
      const session = await lab.session()
      const request = session.request('work')
      await lab.whileFull(() => lab.store.release('work', request.id, { withdraw: true }))
      assert.equal((await session.send(request)).reply.status, 'withdrawn')
    },
  },
  {
    name: 'an exclusive holder becomes a reader',
    need: needsDowngrade,
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id, reply } = await here.take('work')
      const reader = await there.wait('work', READER)
      await lab.whileFull(async () => {
        assert.deepEqual(await lab.store.downgrade?.('work', id, reply.fencingToken + 1), { status: 'held' })
        await there.enters(reader)
      })
      assert.equal((await lab.held('work')).length, 2)
    },
  },
  {
    name: 'what came of a section is told, and forgotten',
    need: needsOutcomes,
    async run(lab) {
      const [here, there] = [await lab.session(), await lab.session(lab.peer)]
      const { id } = await here.take('work', EITHER)
      const waiter = await there.wait('work', EITHER)
      await lab.whileFull(async () => {
        assert.deepEqual(await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_MS } }), { status: 'released' })
        assert.equal(await learns(lab, there, waiter), 'done')
        assert.equal(await comes(there, 'work'), 'done')
        assert.equal(await lab.store.forget?.('work'), true)
      })
      assert.equal(await comes(here, 'work'), undefined)
    },
  },
]

export const memoryCases: StoreCase[] = cases.map(({ need, ...one }) => ({
  ...one,
  skip: (harness) => needsFullMemory(harness) ?? need?.(harness),
}))
