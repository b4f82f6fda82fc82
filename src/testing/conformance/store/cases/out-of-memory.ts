/** A server whose memory is full. It may refuse new claims, but holders and waiters go on as before. */

import assert from 'node:assert/strict'
import { READER, type StoreCase } from '../fixture.js'
import type { StoreHarness } from '../harness.js'
import { LONG_LEASE_MS } from '../session.js'
import { ACCEPT_CACHED_RESULT, needsCachedResults, readCachedResult, waitForCachedResult } from './cached-results.js'

type Need = (harness: StoreHarness) => string | undefined
const needsFullMemory: Need = (harness) => (harness.fillMemory === undefined ? "the harness can not fill the server's memory" : undefined)
const needsDowngrade: Need = (harness) => (harness.canDowngrade ? undefined : 'the harness does not say that the store has downgrade()')

const cases: (Omit<StoreCase, 'skip'> & { readonly need?: Need })[] = [
  {
    name: 'a lock is renewed, also by whom it was handed to inside its process',
    async run(lab) {
      const session = await lab.openSession()
      const { id, reply } = await session.claimGranted('work')
      const readers = [await session.claimGranted('shared', READER), await session.claimGranted('shared', READER)]
      const held = await lab.withFullMemory(async () => {
        const replies = [await lab.store.renew('work', id, LONG_LEASE_MS)]
        for (const [name, one] of [['work', { id, reply }] as const, ...readers.map((reader) => ['shared', reader] as const)]) {
          const successor = { fencingToken: one.reply.fencingToken + 1, info: 'successor' }
          replies.push(await lab.store.renew(name, one.id, LONG_LEASE_MS, successor))
        }
        return replies
      })
      assert.deepEqual(new Set(held.map(({ status }) => status)), new Set(['held']))
      assert.deepEqual(
        (await lab.getHolders('work')).map(({ fencingToken, info }) => [fencingToken, info]),
        [[reply.fencingToken + 1, 'successor']],
      )
    },
  },
  {
    name: 'a lock is released, with the last token that was used, and the next waiter has it',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id, reply } = await here.claimGranted('work')
      const next = await there.claimQueued('work')
      const fencingToken = reply.fencingToken + 1
      await lab.withFullMemory(async () => {
        assert.deepEqual(await lab.store.release('work', id, { fencingToken }), { status: 'released' })
        assert.ok((await there.acceptGrant(next)).fencingToken > fencingToken)
        assert.deepEqual(await lab.peer.release('work', next.id, { keepMs: LONG_LEASE_MS }), { status: 'released' })
      })
      await lab.assertHeld('work')
    },
  },
  {
    name: 'whoever waits keeps his place',
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work')
      const waiters = [await there.claimQueued('work'), await here.claimQueued('work')]
      await lab.withFullMemory(async () => {
        assert.equal((await there.resend(waiters[0] as (typeof waiters)[0])).status, 'waiting')
        assert.equal((await here.resend(waiters[1] as (typeof waiters)[0])).status, 'waiting')
      })
      assert.deepEqual(
        (await lab.getWaiters('work')).map((one) => one.id),
        waiters.map((one) => one.id),
      )
      await lab.store.release('work', id)
    },
  },
  {
    name: 'a claim that was given up is not granted, should its request come later',
    async run(lab) {
      const session = await lab.openSession()
      const request = session.createRequest('work')
      await lab.withFullMemory(() => lab.store.release('work', request.id, { withdraw: true }))
      assert.equal((await session.send(request)).reply.status, 'withdrawn')
    },
  },
  {
    name: 'an exclusive holder becomes a reader',
    need: needsDowngrade,
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id, reply } = await here.claimGranted('work')
      const reader = await there.claimQueued('work', READER)
      await lab.withFullMemory(async () => {
        assert.deepEqual(await lab.store.downgrade?.('work', id, reply.fencingToken + 1), { status: 'held' })
        await there.acceptGrant(reader)
      })
      assert.equal((await lab.getHolders('work')).length, 2)
    },
  },
  {
    name: 'what came of a section is told, and forgotten',
    need: needsCachedResults,
    async run(lab) {
      const [here, there] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await here.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await there.claimQueued('work', ACCEPT_CACHED_RESULT)
      await lab.withFullMemory(async () => {
        assert.deepEqual(await lab.store.release('work', id, { outcome: { text: 'done', keepMs: LONG_LEASE_MS } }), { status: 'released' })
        assert.equal(await waitForCachedResult(lab, there, waiter), 'done')
        assert.equal(await readCachedResult(there, 'work'), 'done')
        assert.equal(await lab.store.forget?.('work'), true)
      })
      assert.equal(await readCachedResult(here, 'work'), undefined)
    },
  },
]

export const outOfMemoryCases: StoreCase[] = cases.map(({ need, ...one }) => ({
  ...one,
  skip: (harness) => needsFullMemory(harness) ?? need?.(harness),
}))
