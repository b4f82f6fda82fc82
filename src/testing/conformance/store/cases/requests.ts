/** Requests with the same id: repeated, sent twice at once, or sent after the claim has lost its place. */

import assert from 'node:assert/strict'
import { countedClaim, needsPushedGrants, type StoreCase } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

export const requestCases: StoreCase[] = [
  {
    name: 'the request of a holder, sent again, finds its own grant',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('again')
      const again = await session.resend(first)
      assert.equal(again.status, 'granted')
      assert.equal(again.status === 'granted' && again.fencingToken, first.reply.fencingToken)
      assert.equal((await lab.getHolders('again')).length, 1)
      assert.equal((await lab.store.release('again', first.id)).status, 'released')
      await lab.assertFree('again')
    },
  },
  {
    name: 'the request of a holder, sent again as a single attempt, finds its own grant too',
    async run(lab) {
      const session = await lab.openSession()
      const { request, reply } = await session.claimGranted('again', { queue: false })
      const again = await session.send(request)
      assert.equal(again.reply.status === 'granted' && again.reply.fencingToken, reply.fencingToken)
    },
  },
  {
    name: 'the request of a holder, sent again, makes its lease whole',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('whole', { ttlMs: 150 })
      await lab.advance(50)
      const again = await session.resend(first)
      assert.ok(again.status === 'granted')
      lab.assertValidUntil(again.validUntilMs, first.reply.validUntilMs + 40, 'the lease begins anew')
      await lab.assertHeldUntil('whole', again.validUntilMs)
    },
  },
  {
    name: 'permits are counted once for a request, however often it is sent',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('sem', countedClaim(2, 4))
      for (let i = 0; i < 5; i++) await session.resend(first)
      const second = await session.claimGranted('sem', countedClaim(2, 4))
      assert.equal((await session.claim('sem', { ...countedClaim(1, 4), queue: false })).reply.status, 'busy')
      for (const { id } of [first, second]) await lab.store.release('sem', id)
      await lab.assertFree('sem')
    },
  },
  {
    name: 'the request of a waiter, sent again, finds its own place',
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('place')
      const first = await session.claimQueued('place')
      const second = await session.claimQueued('place')
      for (const request of [first.request, { ...first.request, ticket: first.reply.ticket }]) {
        const { reply } = await session.send(request)
        assert.equal(reply.status === 'waiting' && reply.ticket, first.reply.ticket)
      }
      assert.deepEqual(
        (await lab.getWaiters('place')).map((one) => one.id),
        [first.id, second.id],
      )
      await lab.store.release('place', id)
      await session.acceptGrant(first)
      await lab.store.release('place', first.id)
      await session.acceptGrant(second)
      await lab.store.release('place', second.id)
      await lab.assertFree('place')
    },
  },
  {
    name: 'a request that is sent twice at once is one claim',
    async run(lab) {
      const session = await lab.openSession()
      const granted = session.createRequest('twice')
      const both = await Promise.all([lab.store.acquire(granted), lab.store.acquire(granted)])
      assert.deepEqual(
        both.map((reply) => reply.status),
        ['granted', 'granted'],
      )
      assert.equal(new Set(both.map((reply) => reply.status === 'granted' && reply.fencingToken)).size, 1)
      const waiting = session.createRequest('twice')
      await Promise.all([lab.store.acquire(waiting), lab.store.acquire(waiting)])
      assert.deepEqual(
        (await lab.getWaiters('twice')).map((one) => one.id),
        [waiting.id],
      )
      await lab.store.release('twice', granted.id)
      await session.waitForGrant(waiting.id)
      await lab.store.release('twice', waiting.id)
      await lab.assertFree('twice')
    },
  },
  {
    name: 'a waiter that asks again for a longer lease gets what it is told',
    async run(lab) {
      const session = await lab.openSession()
      const { reply } = await session.claimGranted('longer', { ttlMs: lab.scaleLeaseMs(100) })
      const waiter = await lab.runBefore(reply.validUntilMs, () => session.claimQueued('longer', { ttlMs: 100 }))
      const longer = { ...waiter, request: { ...waiter.request, ttlMs: 300 } }
      const { sentMs, validUntilMs } = await lab.pollUntil('the grant', async () => {
        const sentMs = lab.now()
        const again = await session.resend(longer)
        return again.status === 'granted' && { sentMs, ...again }
      })
      lab.assertValidUntil(validUntilMs, sentMs + 150, 'what it asked for last counts')
      await lab.assertHeldUntil('longer', validUntilMs)
    },
  },
  {
    name: 'a ticket brings a claim back to its place after its turn passed unused',
    skip: needsPushedGrants,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('ticket')
      const slow = await session.claimQueued('ticket')
      const second = await session.claimQueued('ticket')
      const third = await session.claimQueued('ticket')
      await lab.store.release('ticket', id)
      await session.waitForPushedGrant(slow.id)
      // It does not confirm its grant. After the claim window, the next request moves the queue on.
      await session.pollUntilGranted(second)
      await session.resend(third)
      const back = await session.resend(slow)
      assert.equal(back.status === 'waiting' && back.ticket, slow.reply.ticket)
      assert.deepEqual(
        (await lab.getWaiters('ticket')).map((one) => one.id),
        [slow.id, third.id],
      )
    },
  },
  {
    name: 'an id that let go is a new claim when it asks again without having been withdrawn',
    async run(lab) {
      const session = await lab.openSession()
      const first = await session.claimGranted('reuse')
      await lab.store.release('reuse', first.id)
      const { reply } = await session.send(first.request)
      assert.ok(reply.status === 'granted' && reply.fencingToken > first.reply.fencingToken, 'a new grant with a larger token')
      assert.equal((await lab.store.renew('reuse', first.id, LONG_LEASE_MS)).status, 'held')
    },
  },
]
