/** Conformance cases for pushed grants (sent to a waiter as a notification): who receives them, how long they last, and how they expire. */

import assert from 'node:assert/strict'
import { needs, needsPushedGrants, READER, type StoreCase } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

export const grantCases: StoreCase[] = [
  {
    name: 'grants the lock to the next waiter on release and notifies it, across processes',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const first = await local.claimGranted('wake')
      const second = await remote.claimQueued('wake')
      const third = await local.claimQueued('wake')
      await fixture.store.release('wake', first.id)
      const { grant, atMs } = await remote.waitForGrant(second.id)
      assert.ok(Number.isSafeInteger(grant.fencingToken) && grant.fencingToken > first.reply.fencingToken)
      assert.ok(grant.validUntilMs > atMs, 'the grant must leave time to confirm it')
      await fixture.runBefore(grant.validUntilMs, async () => assert.deepEqual(await fixture.getHolderIds('wake'), [second.id]))
      await fixture.peer.release('wake', second.id)
      await local.waitForGrant(third.id)
      // The grant may have expired by now, and the store would not notice without another request.
      await fixture.store.release('wake', third.id)
    },
  },
  {
    name: 'notifies only the granted waiter, and only once',
    async run(fixture) {
      const sessions = [await fixture.openSession(), await fixture.openSession(fixture.peer), await fixture.openSession()]
      const first = await sessions[0]!.claimGranted('told')
      const next = await sessions[1]!.claimQueued('told')
      const last = await sessions[2]!.claimQueued('told')
      await fixture.store.release('told', first.id)
      await sessions[1]!.acceptGrant(next)
      const notifiedIds = await Promise.all(sessions.map((session) => session.getNotifiedIds([next, last])))
      assert.deepEqual(notifiedIds, [[], [next.id], []])
    },
  },
  {
    name: 'does not notify a session that has unsubscribed',
    async run(fixture) {
      const [holder, unsubscribed] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('gone')
      await unsubscribed.claimQueued('gone')
      await unsubscribed.unsubscribe()
      await fixture.store.release('gone', id)
      const grantCount = unsubscribed.grants.length
      // Once another session has received its notifications, this session would have too.
      await holder.drainNotifications()
      assert.deepEqual([grantCount, unsubscribed.grants.length], [0, 0])
      // The grant may still be valid, or may have expired without the store noticing.
      await fixture.store.forceRelease('gone')
    },
  },
  {
    name: 'limits a pushed grant to the claim window and reports its expiry accurately',
    skip: needsPushedGrants,
    async run(fixture) {
      const [holder, session] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('window')
      const next = await session.claimQueued('window')
      await fixture.ageWaiters()
      await fixture.store.release('window', id)
      const { grant, atMs } = await session.waitForPushedGrant(next.id)
      assert.ok(grant.validUntilMs <= atMs + fixture.store.claimWindowMs, 'the grant must not outlast the claim window')
      // The grant expires with the claim window, not after the requested `ttlMs`.
      await fixture.assertHeldUntil('window', grant.validUntilMs, atMs + fixture.store.claimWindowMs + 2_000)
      assert.equal((await fixture.store.renew('window', next.id, LONG_LEASE_MS)).status, 'lost')
    },
  },
  {
    name: 'passes a pushed grant to the next waiter if it is not confirmed',
    skip: needsPushedGrants,
    async run(fixture) {
      const [holder, session] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('window')
      const silent = await session.claimQueued('window')
      const next = await session.claimQueued('window')
      await fixture.ageWaiters()
      await fixture.store.release('window', id)
      await session.waitForPushedGrant(silent.id)
      await session.pollUntilGranted(next)
      assert.deepEqual(await fixture.getHolderIds('window'), [next.id])
    },
  },
  {
    name: 'limits a pushed grant to ttlMs if that is shorter than the claim window',
    async run(fixture) {
      const session = await fixture.openSession()
      const ttlMs = Math.ceil(fixture.store.claimWindowMs / 4)
      const { id } = await session.claimGranted('brief')
      const next = await session.claimQueued('brief', { ttlMs })
      await fixture.store.release('brief', id)
      const { grant, atMs } = await session.waitForGrant(next.id)
      assert.ok(grant.validUntilMs <= atMs + ttlMs)
      for (const { expiresInMs } of await fixture.getHolders('brief'))
        assert.ok(expiresInMs <= ttlMs + fixture.requestsMs, `${expiresInMs} ms`)
      // The grant may have expired by now, and the store would not notice without another request.
      await fixture.store.release('brief', next.id)
    },
  },
  {
    name: 'extends a pushed grant to a full lease on renewal',
    async run(fixture) {
      const [holder, session] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('confirm')
      const next = await session.claimQueued('confirm')
      await fixture.ageWaiters()
      await fixture.store.release('confirm', id)
      await session.acceptGrant(next)
      await fixture.advance(fixture.store.claimWindowMs + 20)
      await fixture.assertHeld('confirm')
      assert.deepEqual(await fixture.getHolderIds('confirm'), [next.id])
    },
  },
  {
    name: 'extends a pushed grant to a full lease with the same token when the request is resent',
    async run(fixture) {
      const [holder, session] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('confirm')
      const next = await session.claimQueued('confirm')
      await fixture.ageWaiters()
      await fixture.store.release('confirm', id)
      const { grant } = await session.waitForGrant(next.id)
      const reply = await fixture.runBefore(grant.validUntilMs, () => session.resend(next))
      assert.ok(reply.status === 'granted' && reply.fencingToken === grant.fencingToken, 'the token must not change')
      assert.ok(reply.status === 'granted' && reply.validUntilMs > grant.validUntilMs, 'the grant must be extended to a full lease')
      await fixture.advance(fixture.store.claimWindowMs + 20)
      assert.deepEqual(await fixture.getHolderIds('confirm'), [next.id])
    },
  },
  {
    name: 'returns the grant to a polling waiter whose notification was lost',
    async run(fixture) {
      const [holder, unsubscribed] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('deaf')
      const waiter = await unsubscribed.claimQueued('deaf')
      await unsubscribed.unsubscribe()
      await fixture.store.release('deaf', id)
      await unsubscribed.pollUntilGranted(waiter)
      assert.deepEqual(await fixture.getHolderIds('deaf'), [waiter.id])
    },
  },
  {
    name: 'does not let a dead waiter block the queue indefinitely',
    async run(fixture) {
      const [holder, dead] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('gone')
      await dead.claimQueued('gone')
      const next = await holder.claimQueued('gone')
      await dead.unsubscribe()
      await fixture.ageWaiters()
      await fixture.store.release('gone', id)
      await holder.pollUntilGranted(next)
      assert.deepEqual(await fixture.getHolderIds('gone'), [next.id])
    },
  },
  {
    name: 'skips dead waiters immediately',
    skip: needs('detectsDeadWaiters'),
    async run(fixture) {
      const [holder, dead] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('gone')
      await dead.claimQueued('gone')
      await dead.claimQueued('gone', READER)
      const next = await holder.claimQueued('gone')
      await dead.unsubscribe()
      await fixture.runBefore(fixture.now() + fixture.store.claimWindowMs, async () => {
        await fixture.store.release('gone', id)
        assert.deepEqual(await fixture.getHolderIds('gone'), [next.id])
      })
      await holder.acceptGrant(next)
    },
  },
  {
    name: 'does not let a new claim overtake a live waiter that is behind many dead waiters',
    skip: needs('detectsDeadWaiters'),
    async run(fixture) {
      const [holder, dead, live] = [await fixture.openSession(), await fixture.openSession(fixture.peer), await fixture.openSession()]
      const { id } = await holder.claimGranted('gone')
      await Promise.all(Array.from({ length: 1_200 }, () => dead.claimQueued('gone')))
      const next = await live.claimQueued('gone')
      await dead.unsubscribe()
      const deadlineMs = fixture.now() + fixture.store.claimWindowMs
      await fixture.store.release('gone', id)
      // The release may be slow, so only a failure is checked against the claim window.
      await fixture.assertHeld('gone').catch((error) => fixture.runBefore(deadlineMs, () => Promise.reject(error)))
      await live.acceptGrant(next)
    },
  },
  {
    name: 'drops a waiter that stops polling and keeps one that polls',
    skip: (harness) => {
      if (harness.detectsProcessExit) return 'the store detects process exit, so waiters need not poll'
      return harness.waiterLifeMs === undefined ? 'the harness does not declare waiterLifeMs' : undefined
    },
    async run(fixture) {
      const waiterLifeMs = fixture.harness.waiterLifeMs!
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('life')
      const silent = await session.claimQueued('life')
      const live = await session.claimQueued('life')
      for (let polls = 0; polls < 4; polls++) {
        await fixture.advance(waiterLifeMs / 4 + 5)
        assert.ok((await fixture.getWaiters('life')).some((record) => record.id === live.id))
        assert.equal((await session.resend(live)).status, 'waiting')
      }
      await fixture.store.release('life', id)
      await session.acceptGrant(live)
      assert.deepEqual(await session.getNotifiedIds([silent, live]), [live.id])
    },
  },
]
