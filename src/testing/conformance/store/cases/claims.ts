/** Conformance cases for compatibility between claims: which can hold a lock together, and which conflict. */

import assert from 'node:assert/strict'
import { StoreFailure } from '../../../../memory.js'
import { countedClaim, needs, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type ClaimOverrides, LONG_LEASE_MS } from '../session.js'

/** Asserts whether the second claim is granted while the first holds the lock. */
async function checkPair(fixture: StoreFixture, first: ClaimOverrides, second: ClaimOverrides, isCompatible: boolean): Promise<void> {
  const holder = await fixture.openSession()
  const other = await fixture.openSession(fixture.peer)
  const { id } = await holder.claimGranted('pair', first)
  const attempt = await other.claim('pair', { ...second, queue: false })
  assert.equal(attempt.reply.status, isCompatible ? 'granted' : 'busy')
  const queued = await other.claim('pair', second)
  assert.equal(queued.reply.status, isCompatible && second.limit === 0 ? 'granted' : 'waiting')
  for (const claimId of [attempt.id, queued.id]) await fixture.peer.release('pair', claimId, { withdraw: true })
  await fixture.store.release('pair', id)
  await fixture.assertFree('pair')
}

const WRITER: ClaimOverrides = {}

export const claimCases: StoreCase[] = [
  {
    name: 'grants a free lock immediately, with a fencing token and an expiry time',
    async run(fixture) {
      const session = await fixture.openSession()
      const beforeMs = fixture.now()
      const { id, reply } = await session.claimGranted('free', { ttlMs: 10_000 })
      assert.ok(Number.isSafeInteger(reply.fencingToken) && reply.fencingToken > 0, `invalid token ${reply.fencingToken}`)
      assert.ok(reply.validUntilMs <= fixture.now() + 10_000, 'the lease must not be longer than ttlMs')
      assert.ok(reply.validUntilMs > beforeMs + 5_000, 'the lease must not be much shorter than ttlMs')
      assert.equal((await fixture.store.release('free', id)).status, 'released')
      await fixture.assertFree('free')
    },
  },
  {
    name: 'queues a claim for a held lock and reports when the next lease expires',
    async run(fixture) {
      const [holder, waiter] = await fixture.openSessionPair()
      const sinceMs = fixture.now()
      const { reply } = await holder.claimGranted('taken', { ttlMs: 20_000 })
      const second = await waiter.claimQueued('taken')
      assert.ok(Number.isSafeInteger(second.reply.ticket) && second.reply.ticket > 0, `invalid ticket ${second.reply.ticket}`)
      assert.ok(second.reply.nextEndMs > fixture.now(), 'nextEndMs must be in the future')
      // Expiry times are measured from the requests, so tolerate their duration.
      const toleranceMs = 1_000 + fixture.now() - sinceMs
      assert.ok(second.reply.nextEndMs <= reply.validUntilMs + toleranceMs, 'nextEndMs must not be long after the lease expires')
      assert.deepEqual(await fixture.getHolderTokens('taken'), [reply.fencingToken])
      assert.deepEqual(await fixture.getWaiterIds('taken'), [second.id])
    },
  },
  {
    name: 'replies busy to a try-acquire of a held lock and leaves no state behind',
    needsLimits: true,
    async run(fixture) {
      const [holder, other] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('once')
      for (const overrides of [WRITER, READER, countedClaim(2, 5), { priority: 9 }]) {
        const { reply } = await other.claim('once', { ...overrides, queue: false })
        assert.deepEqual(reply, { status: 'busy' })
      }
      assert.deepEqual(await fixture.getWaiters('once'), [])
      await fixture.store.release('once', id)
      assert.deepEqual(await other.getNotifiedIds([]), [])
      await fixture.assertFree('once')
    },
  },
  {
    name: 'grants a try-acquire of a free lock',
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('once', { queue: false })
      await fixture.assertHeld('once')
    },
  },
  ...(
    [
      ['a writer', WRITER, 'a writer', WRITER, false],
      ['a writer', WRITER, 'a reader', READER, false],
      ['a reader', READER, 'a writer', WRITER, false],
      ['a reader', READER, 'a reader', READER, true],
      ['a semaphore permit', countedClaim(1, 2), 'a writer', WRITER, false],
      ['a writer', WRITER, 'a semaphore permit', countedClaim(1, 2), false],
      ['1 of 2 permits', countedClaim(1, 2), 'a second permit', countedClaim(1, 2), true],
      ['1 of 1 permits', countedClaim(1, 1), 'a second permit', countedClaim(1, 1), false],
      ['2 of 3 permits', countedClaim(2, 3), '2 more permits', countedClaim(2, 3), false],
      ['2 of 4 permits', countedClaim(2, 4), '2 more permits', countedClaim(2, 4), true],
    ] as const
  ).map(([firstName, first, secondName, second, isCompatible]) => ({
    name: `${isCompatible ? 'grants' : 'does not grant'} ${secondName} after granting ${firstName}`,
    needsLimits: [first, second].some(({ limit = 0 }) => limit > 1),
    run: (fixture: StoreFixture) => checkPair(fixture, first, second, isCompatible),
  })),
  {
    name: 'grants permits up to the limit of a semaphore and no more',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const holders = [
        await session.claimGranted('sem', countedClaim(3, 5)),
        await session.claimGranted('sem', countedClaim(1, 5)),
        await session.claimGranted('sem', countedClaim(1, 5)),
      ]
      await session.claimBusy('sem', countedClaim(1, 5))
      await fixture.store.release('sem', holders[0]!.id)
      await session.claimGranted('sem', countedClaim(2, 5))
      await session.claimGranted('sem', countedClaim(1, 5))
      await session.claimBusy('sem', countedClaim(1, 5))
    },
  },
  {
    name: 'does not limit the number of readers',
    async run(fixture) {
      const session = await fixture.openSession()
      for (let i = 0; i < 50; i++) await session.claimGranted('readers', READER)
      assert.equal((await fixture.getHolders('readers')).length, 50)
    },
  },
  {
    name: 'keeps locks with different names independent',
    async run(fixture) {
      const session = await fixture.openSession()
      const first = await session.claimGranted('one')
      await session.claimGranted('other')
      assert.equal((await fixture.store.release('other', first.id)).status, 'absent', 'an id must not release a lock with another name')
      await fixture.assertHeld('one')
    },
  },
  {
    name: 'replies conflict with the limit to a reader of a semaphore and changes nothing',
    needsLimits: true,
    async run(fixture) {
      const [holder, other] = await fixture.openSessionPair()
      const { id } = await holder.claimGranted('limits', countedClaim(2, 3))
      const waiter = await holder.claimQueued('limits', countedClaim(2, 3))
      const readState = async () => {
        const { held, pending } = await fixture.peer.query({ name: 'limits' })
        return [...held, ...pending].map((record) => [record.id, record.permits, record.limit])
      }
      const before = await readState()
      for (const queue of [true, false]) {
        const { reply } = await other.claim('limits', { ...READER, queue })
        assert.deepEqual(reply, { status: 'conflict', limit: 3 })
      }
      assert.deepEqual(await readState(), before)
      assert.equal((await fixture.store.renew('limits', id, LONG_LEASE_MS)).status, 'held')
      await fixture.store.release('limits', id)
      await holder.acceptGrant(waiter)
      await fixture.store.release('limits', waiter.id)
      await fixture.assertFree('limits')
    },
  },
  {
    name: 'replies conflict to a semaphore claim while readers hold the lock',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('readers', READER)
      const { reply } = await session.claim('readers', countedClaim(1, 3))
      assert.deepEqual(reply, { status: 'conflict', limit: 0 })
    },
  },
  {
    name: 'detects a conflict with the limit of a waiter',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('limits')
      await session.claimQueued('limits', countedClaim(1, 3))
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 3 })
    },
  },
  {
    name: 'ignores the limit of an exclusive claim',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      const writer = await session.claimQueued('limits', { limit: 7 })
      await fixture.store.release('limits', id)
      await session.acceptGrant(writer)
    },
  },
  {
    name: 'resets the limit after a release, after a lease expires, and after the last waiter cancels',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      await fixture.store.release('limits', id)
      const next = await session.claimGranted('limits', { ...countedClaim(1, 4), ttlMs: 60 })
      await fixture.pollUntil('the limit to reset after the lease expires', async () => {
        const { reply } = await session.claim('limits', { ...READER, queue: false })
        return reply.status === 'granted' && fixture.store.release('limits', next.id)
      })
      await fixture.store.forceRelease('limits')
      const writer = await session.claimGranted('limits')
      const waiter = await session.claimQueued('limits', countedClaim(1, 5))
      await fixture.store.release('limits', waiter.id, { withdraw: true })
      await fixture.store.release('limits', writer.id)
      await session.claimGranted('limits', countedClaim(1, 6))
    },
  },
  {
    name: 'ignores the limit of released and canceled claims while exclusive claims hold and wait',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      const writer = await session.claimQueued('limits')
      await fixture.store.release('limits', id)
      await session.acceptGrant(writer)
      const waiter = await session.claimQueued('limits', countedClaim(1, 4))
      await session.claimQueued('limits')
      await fixture.store.release('limits', waiter.id, { withdraw: true })
      await session.claimQueued('limits', countedClaim(1, 5))
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 5 })
    },
  },
  {
    name: 'enforces a limit that is used again after a lease expired',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('limits', { ...countedClaim(3, 3), ttlMs: 60 })
      await fixture.pollUntil('a permit after the lease expires', async () => {
        const { reply } = await session.claim('limits', { ...countedClaim(1, 3), queue: false })
        return reply.status === 'granted'
      })
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 3 })
    },
  },
  {
    name: 'ignores the limit of a dead waiter once the lease that it waited for has expired',
    needsLimits: true,
    skip: needs('detectsDeadWaiters'),
    async run(fixture) {
      const [session, dead] = await fixture.openSessionPair()
      const ttlMs = fixture.scaleLeaseMs(300)
      const { reply } = await session.claimGranted('limits', { ...countedClaim(1, 3), ttlMs })
      await fixture.runBefore(reply.validUntilMs, () => dead.claimQueued('limits', countedClaim(3, 3)))
      await dead.unsubscribe()
      // Send no request before the lease expires: it would make the store scan the queue.
      await fixture.outlast(ttlMs)
      await session.claimGranted('limits', READER)
    },
  },
  {
    name: 'rejects a claim and a renewal whose minReplicas cannot be met, and releases the unconfirmed grant',
    async run(fixture) {
      const session = await fixture.openSession()
      const request = session.createRequest('copied', { minReplicas: 100, ttlMs: 600 })
      await assert.rejects(fixture.store.acquire(request), (error) => error instanceof StoreFailure && error.kind === 'refused')
      await fixture.store.release('copied', request.id, { withdraw: true })
      const { id } = await session.claimGranted('copied')
      await assert.rejects(fixture.store.renew('copied', id, 600, undefined, 100), StoreFailure)
      await fixture.store.release('copied', id)
      await fixture.assertFree('copied')
    },
  },
]
