/** Conformance cases for a server that is out of memory. It may reject new claims, but must keep serving existing holders and waiters. */

import assert from 'node:assert/strict'
import { needs, READER, skipUnless } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'
import { ACCEPT_CACHED_RESULT, readCachedResult, waitForCachedResult } from './cached-results.js'

export const outOfMemoryCases = skipUnless('fillMemory', [
  {
    name: 'renews a lock, including after a local handoff',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('work')
      const readers = [await session.claimGranted('shared', READER), await session.claimGranted('shared', READER)]
      const held = await fixture.withFullMemory(async () => {
        const replies = [await fixture.store.renew('work', id, LONG_LEASE_MS)]
        for (const [name, claim] of [['work', { id, reply }] as const, ...readers.map((reader) => ['shared', reader] as const)]) {
          const holderUpdate = { fencingToken: claim.reply.fencingToken + 1, info: 'successor' }
          replies.push(await fixture.store.renew(name, claim.id, LONG_LEASE_MS, holderUpdate))
        }
        return replies
      })
      assert.deepEqual(new Set(held.map(({ status }) => status)), new Set(['held']))
      const holders = (await fixture.getHolders('work')).map(({ fencingToken, info }) => [fencingToken, info])
      assert.deepEqual(holders, [[reply.fencingToken + 1, 'successor']])
    },
  },
  {
    name: 'releases a lock with its last token and grants the next waiter',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id, reply } = await local.claimGranted('work')
      const next = await remote.claimQueued('work')
      const fencingToken = reply.fencingToken + 1
      await fixture.withFullMemory(async () => {
        assert.deepEqual(await fixture.store.release('work', id, { fencingToken }), { status: 'released' })
        assert.ok((await remote.acceptGrant(next)).fencingToken > fencingToken)
        assert.deepEqual(await fixture.peer.release('work', next.id, { keepMs: LONG_LEASE_MS }), { status: 'released' })
      })
      await fixture.assertHeld('work')
    },
  },
  {
    name: 'keeps the queue positions of waiters',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work')
      const [first, second] = [await remote.claimQueued('work'), await local.claimQueued('work')]
      await fixture.withFullMemory(async () => {
        assert.equal((await remote.resend(first)).status, 'waiting')
        assert.equal((await local.resend(second)).status, 'waiting')
      })
      assert.deepEqual(await fixture.getWaiterIds('work'), [first.id, second.id])
      await fixture.store.release('work', id)
    },
  },
  {
    name: 'cancels a claim, so that its delayed request is not granted',
    async run(fixture) {
      const session = await fixture.openSession()
      const request = session.createRequest('work')
      await fixture.withFullMemory(() => fixture.store.release('work', request.id, { withdraw: true }))
      assert.equal((await session.send(request)).reply.status, 'withdrawn')
    },
  },
  {
    name: 'downgrades an exclusive holder to a reader',
    skip: needs('canDowngrade'),
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id, reply } = await local.claimGranted('work')
      const reader = await remote.claimQueued('work', READER)
      await fixture.withFullMemory(async () => {
        assert.deepEqual(await fixture.store.downgrade?.('work', id, reply.fencingToken + 1), { status: 'held' })
        await remote.acceptGrant(reader)
      })
      assert.equal((await fixture.getHolders('work')).length, 2)
    },
  },
  {
    name: 'stores, delivers and forgets a cached result',
    skip: needs('cachesResults'),
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const { id } = await local.claimGranted('work', ACCEPT_CACHED_RESULT)
      const waiter = await remote.claimQueued('work', ACCEPT_CACHED_RESULT)
      await fixture.withFullMemory(async () => {
        const outcome = { text: 'done', keepMs: LONG_LEASE_MS }
        assert.deepEqual(await fixture.store.release('work', id, { outcome }), { status: 'released' })
        assert.equal(await waitForCachedResult(fixture, remote, waiter), 'done')
        assert.equal(await readCachedResult(remote, 'work'), 'done')
        assert.equal(await fixture.store.forget?.('work'), true)
      })
      assert.equal(await readCachedResult(local, 'work'), undefined)
    },
  },
])
