/** Conformance cases for idempotency: requests with the same id that are resent, sent concurrently, or sent after leaving the queue. */

import assert from 'node:assert/strict'
import { countedClaim, needsPushedGrants, type StoreCase } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

export const requestCases: StoreCase[] = [
  {
    name: 'returns the existing grant when a holder resends its request',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('again')
      const resent = await session.resend(first)
      assert.equal(resent.status, 'granted')
      assert.equal(resent.status === 'granted' && resent.fencingToken, first.reply.fencingToken)
      assert.equal((await fixture.getHolders('again')).length, 1)
      assert.equal((await fixture.store.release('again', first.id)).status, 'released')
      await fixture.assertFree('again')
    },
  },
  {
    name: 'returns the existing grant when a try-acquire is resent',
    async run(fixture) {
      const session = await fixture.openSession()
      const { request, reply } = await session.claimGranted('again', { queue: false })
      const resent = await session.send(request)
      assert.equal(resent.reply.status === 'granted' && resent.reply.fencingToken, reply.fencingToken)
    },
  },
  {
    name: 'restarts the lease when a holder resends its request',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('whole', { ttlMs: 150 })
      await fixture.advance(50)
      const resent = await session.resend(first)
      assert.ok(resent.status === 'granted')
      fixture.assertValidUntil(resent.validUntilMs, first.reply.validUntilMs + 40, 'the lease must restart')
      await fixture.assertHeldUntil('whole', resent.validUntilMs)
    },
  },
  {
    name: 'counts the permits of a resent request only once',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('sem', countedClaim(2, 4))
      for (let i = 0; i < 5; i++) await session.resend(first)
      const second = await session.claimGranted('sem', countedClaim(2, 4))
      await session.claimBusy('sem', countedClaim(1, 4))
      for (const { id } of [first, second]) await fixture.store.release('sem', id)
      await fixture.assertFree('sem')
    },
  },
  {
    name: 'keeps the queue position when a waiter resends its request',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('place')
      const first = await session.claimQueued('place')
      const second = await session.claimQueued('place')
      for (const request of [first.request, { ...first.request, ticket: first.reply.ticket }]) {
        const { reply } = await session.send(request)
        assert.equal(reply.status === 'waiting' && reply.ticket, first.reply.ticket)
      }
      assert.deepEqual(await fixture.getWaiterIds('place'), [first.id, second.id])
      await fixture.store.release('place', id)
      await session.acceptGrant(first)
      await fixture.store.release('place', first.id)
      await session.acceptGrant(second)
      await fixture.store.release('place', second.id)
      await fixture.assertFree('place')
    },
  },
  {
    name: 'treats concurrent requests with the same id as one claim',
    async run(fixture) {
      const session = await fixture.openSession()
      const granted = session.createRequest('twice')
      const replies = await Promise.all([fixture.store.acquire(granted), fixture.store.acquire(granted)])
      const statuses = replies.map((reply) => reply.status)
      assert.deepEqual(statuses, ['granted', 'granted'])
      assert.equal(new Set(replies.map((reply) => reply.status === 'granted' && reply.fencingToken)).size, 1)
      const waiting = session.createRequest('twice')
      await Promise.all([fixture.store.acquire(waiting), fixture.store.acquire(waiting)])
      assert.deepEqual(await fixture.getWaiterIds('twice'), [waiting.id])
      await fixture.store.release('twice', granted.id)
      await session.waitForGrant(waiting.id)
      await fixture.store.release('twice', waiting.id)
      await fixture.assertFree('twice')
    },
  },
  {
    name: 'grants the longer lease when a waiter resends its request with a larger ttlMs',
    async run(fixture) {
      const session = await fixture.openSession()
      const { reply } = await session.claimGranted('longer', { ttlMs: fixture.scaleLeaseMs(100) })
      const waiter = await fixture.runBefore(reply.validUntilMs, () => session.claimQueued('longer', { ttlMs: 100 }))
      const longer = { ...waiter, request: { ...waiter.request, ttlMs: 300 } }
      const { sentMs, validUntilMs } = await fixture.pollUntil('the grant', async () => {
        const sentMs = fixture.now()
        const resent = await session.resend(longer)
        return resent.status === 'granted' && { sentMs, ...resent }
      })
      fixture.assertValidUntil(validUntilMs, sentMs + 150, 'the lease must use the latest ttlMs')
      await fixture.assertHeldUntil('longer', validUntilMs)
    },
  },
  {
    name: 'restores the queue position from the ticket after an unconfirmed grant expires',
    skip: needsPushedGrants,
    async run(fixture) {
      const [holder, session] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('ticket')
      const slow = await session.claimQueued('ticket')
      const second = await session.claimQueued('ticket')
      const third = await session.claimQueued('ticket')
      await fixture.ageWaiters()
      await fixture.store.release('ticket', id)
      await session.waitForPushedGrant(slow.id)
      // `slow` does not confirm its grant. After the claim window, the next request advances the queue.
      await session.pollUntilGranted(second)
      await session.resend(third)
      const requeued = await session.resend(slow)
      assert.equal(requeued.status === 'waiting' && requeued.ticket, slow.reply.ticket)
      assert.deepEqual(await fixture.getWaiterIds('ticket'), [slow.id, third.id])
    },
  },
  {
    name: 'treats a request as a new claim if its id was released but not canceled',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('reuse')
      await fixture.store.release('reuse', first.id)
      const { reply } = await session.send(first.request)
      assert.ok(reply.status === 'granted' && reply.fencingToken > first.reply.fencingToken, 'expected a new grant with a larger token')
      assert.equal((await fixture.store.renew('reuse', first.id, LONG_LEASE_MS)).status, 'held')
    },
  },
]
