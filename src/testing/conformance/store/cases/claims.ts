/** Which claims can hold a name together, and which conflict. */

import assert from 'node:assert/strict'
import { StoreFailure } from '../../../../memory.js'
import { countedClaim, READER, type StoreCase, type StoreFixture } from '../fixture.js'
import { type ClaimOverrides, LONG_LEASE_MS } from '../session.js'

/** Checks whether the second claim is granted while the first is held. */
async function checkPair(lab: StoreFixture, first: ClaimOverrides, second: ClaimOverrides, fits: boolean): Promise<void> {
  const holder = await lab.openSession()
  const other = await lab.openSession(lab.peer)
  const { id } = await holder.claimGranted('pair', first)
  const attempt = await other.claim('pair', { ...second, queue: false })
  assert.equal(attempt.reply.status, fits ? 'granted' : 'busy')
  const queued = await other.claim('pair', second)
  assert.equal(queued.reply.status, fits && second.limit === 0 ? 'granted' : 'waiting')
  for (const session of [attempt.id, queued.id]) await lab.peer.release('pair', session, { withdraw: true })
  await lab.store.release('pair', id)
  await lab.assertFree('pair')
}

const WRITER: ClaimOverrides = {}

export const claimCases: StoreCase[] = [
  {
    name: 'a free name is granted at once, with a token and the end of its lease',
    async run(lab) {
      const session = await lab.openSession()
      const beforeMs = lab.now()
      const { id, reply } = await session.claimGranted('free', { ttlMs: 10_000 })
      assert.ok(Number.isSafeInteger(reply.fencingToken) && reply.fencingToken > 0, `the token ${reply.fencingToken}`)
      assert.ok(reply.validUntilMs <= lab.now() + 10_000, 'the lease is not longer than was asked for')
      assert.ok(reply.validUntilMs > beforeMs + 5_000, 'the lease is not much shorter than was asked for')
      assert.equal((await lab.store.release('free', id)).status, 'released')
      await lab.assertFree('free')
    },
  },
  {
    name: 'a taken name makes a claim wait, and tells when the next lease ends',
    async run(lab) {
      const [holder, waiter] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const sinceMs = lab.now()
      const { reply } = await holder.claimGranted('taken', { ttlMs: 20_000 })
      const second = await waiter.claimQueued('taken')
      assert.ok(Number.isSafeInteger(second.reply.ticket) && second.reply.ticket > 0, `the ticket ${second.reply.ticket}`)
      assert.ok(second.reply.nextEndMs > lab.now(), 'the lease has not ended yet')
      // Counted from the requests, so their duration is tolerated.
      const lateMs = 1_000 + lab.now() - sinceMs
      assert.ok(second.reply.nextEndMs <= reply.validUntilMs + lateMs, 'nor is its end told much too late')
      assert.deepEqual(
        (await lab.getHolders('taken')).map((one) => one.fencingToken),
        [reply.fencingToken],
      )
      assert.deepEqual(
        (await lab.getWaiters('taken')).map((one) => one.id),
        [second.id],
      )
    },
  },
  {
    name: 'a single attempt at a taken name is busy and leaves nothing behind',
    needsLimits: true,
    async run(lab) {
      const [holder, other] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('once')
      for (const overrides of [WRITER, READER, countedClaim(2, 5), { priority: 9 }]) {
        const { reply } = await other.claim('once', { ...overrides, queue: false })
        assert.deepEqual(reply, { status: 'busy' })
      }
      assert.deepEqual(await lab.getWaiters('once'), [])
      await lab.store.release('once', id)
      assert.deepEqual(await other.getNotifiedIds([]), [])
      await lab.assertFree('once')
    },
  },
  {
    name: 'a single attempt at a free name is granted',
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('once', { queue: false })
      await lab.assertHeld('once')
    },
  },
  ...(
    [
      ['writer', WRITER, 'writer', WRITER, false],
      ['writer', WRITER, 'reader', READER, false],
      ['reader', READER, 'writer', WRITER, false],
      ['reader', READER, 'reader', READER, true],
      ['permit of a semaphore', countedClaim(1, 2), 'writer', WRITER, false],
      ['writer', WRITER, 'permit of a semaphore', countedClaim(1, 2), false],
      ['permit of two', countedClaim(1, 2), 'second permit', countedClaim(1, 2), true],
      ['permit of one', countedClaim(1, 1), 'second permit', countedClaim(1, 1), false],
      ['two permits of three', countedClaim(2, 3), 'two more', countedClaim(2, 3), false],
      ['two permits of four', countedClaim(2, 4), 'two more', countedClaim(2, 4), true],
    ] as const
  ).map(([firstName, first, secondName, second, fits]) => ({
    name: `a ${secondName} ${fits ? 'fits beside' : 'does not fit beside'} a ${firstName}`,
    needsLimits: [first, second].some(({ limit = 0 }) => limit > 1),
    run: (lab: StoreFixture) => checkPair(lab, first, second, fits),
  })),
  {
    name: 'a semaphore grants as many permits as there are, and not one more',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const taken = [
        await session.claimGranted('sem', countedClaim(3, 5)),
        await session.claimGranted('sem', countedClaim(1, 5)),
        await session.claimGranted('sem', countedClaim(1, 5)),
      ]
      const { reply } = await session.claim('sem', { ...countedClaim(1, 5), queue: false })
      assert.equal(reply.status, 'busy')
      await lab.store.release('sem', taken[0]!.id)
      await session.claimGranted('sem', countedClaim(2, 5))
      await session.claimGranted('sem', countedClaim(1, 5))
      assert.equal((await session.claim('sem', { ...countedClaim(1, 5), queue: false })).reply.status, 'busy')
    },
  },
  {
    name: 'readers are not limited in number',
    async run(lab) {
      const session = await lab.openSession()
      for (let i = 0; i < 50; i++) await session.claimGranted('readers', READER)
      assert.equal((await lab.getHolders('readers')).length, 50)
    },
  },
  {
    name: 'names have nothing to do with one another',
    async run(lab) {
      const session = await lab.openSession()
      const one = await session.claimGranted('one')
      await session.claimGranted('other')
      assert.equal(
        (await lab.store.release('other', one.id)).status,
        'absent',
        'an id holds what it was granted, not what is called otherwise',
      )
      await lab.assertHeld('one')
    },
  },
  {
    name: 'a reader conflicts with a limit, is told it and changes nothing',
    needsLimits: true,
    async run(lab) {
      const [holder, other] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const { id } = await holder.claimGranted('limits', countedClaim(2, 3))
      const waiter = await holder.claimQueued('limits', countedClaim(2, 3))
      const state = async () => {
        const { held, pending } = await lab.peer.query({ name: 'limits' })
        return [...held, ...pending].map((one) => [one.id, one.permits, one.limit])
      }
      const before = await state()
      for (const queue of [true, false]) {
        const { reply } = await other.claim('limits', { ...READER, queue })
        assert.deepEqual(reply, { status: 'conflict', limit: 3 })
      }
      assert.deepEqual(await state(), before)
      assert.equal((await lab.store.renew('limits', id, LONG_LEASE_MS)).status, 'held')
      await lab.store.release('limits', id)
      await holder.acceptGrant(waiter)
      await lab.store.release('limits', waiter.id)
      await lab.assertFree('limits')
    },
  },
  {
    name: 'a limit conflicts with readers, who have none',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('readers', READER)
      const { reply } = await session.claim('readers', countedClaim(1, 3))
      assert.deepEqual(reply, { status: 'conflict', limit: 0 })
    },
  },
  {
    name: 'the limit of those who wait counts too',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('limits')
      await session.claimQueued('limits', countedClaim(1, 3))
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 3 })
    },
  },
  {
    name: 'an exclusive claim conflicts with no limit',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      const writer = await session.claimQueued('limits', { limit: 7 })
      await lab.store.release('limits', id)
      await session.acceptGrant(writer)
    },
  },
  {
    name: 'a limit is forgotten when its name is free: after a release, after a lease, after the last waiter left',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      await lab.store.release('limits', id)
      const next = await session.claimGranted('limits', { ...countedClaim(1, 4), ttlMs: 60 })
      await lab.pollUntil('another limit after the lease', async () => {
        const { reply } = await session.claim('limits', { ...READER, queue: false })
        return reply.status === 'granted' && lab.store.release('limits', next.id)
      })
      await lab.store.forceRelease('limits')
      const writer = await session.claimGranted('limits')
      const waiter = await session.claimQueued('limits', countedClaim(1, 5))
      await lab.store.release('limits', waiter.id, { withdraw: true })
      await lab.store.release('limits', writer.id)
      await session.claimGranted('limits', countedClaim(1, 6))
    },
  },
  {
    name: 'the limit of those who have left binds nobody, also while exclusive claims hold and wait',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      const { id } = await session.claimGranted('limits', countedClaim(1, 3))
      const writer = await session.claimQueued('limits')
      await lab.store.release('limits', id)
      await session.acceptGrant(writer)
      const waiter = await session.claimQueued('limits', countedClaim(1, 4))
      await session.claimQueued('limits')
      await lab.store.release('limits', waiter.id, { withdraw: true })
      await session.claimQueued('limits', countedClaim(1, 5))
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 5 })
    },
  },
  {
    name: 'a limit that is named again after a lease has ended binds others again',
    needsLimits: true,
    async run(lab) {
      const session = await lab.openSession()
      await session.claimGranted('limits', { ...countedClaim(3, 3), ttlMs: 60 })
      await lab.pollUntil('a permit after the lease', async () => {
        const { reply } = await session.claim('limits', { ...countedClaim(1, 3), queue: false })
        return reply.status === 'granted'
      })
      const { reply } = await session.claim('limits', READER)
      assert.deepEqual(reply, { status: 'conflict', limit: 3 })
    },
  },
  {
    name: 'the limit of a waiter whose session is gone binds nobody when the lease has ended that it waited for',
    needsLimits: true,
    skip: (harness) => (harness.detectsDeadWaiters ? undefined : 'the store does not learn at once who is gone'),
    async run(lab) {
      const [session, gone] = [await lab.openSession(), await lab.openSession(lab.peer)]
      const ttlMs = lab.scaleLeaseMs(300)
      const { reply } = await session.claimGranted('limits', { ...countedClaim(1, 3), ttlMs })
      await lab.runBefore(reply.validUntilMs, () => gone.claimQueued('limits', countedClaim(3, 3)))
      await gone.unsubscribe()
      // Any request before the end of the lease would make the store look through the queue.
      await lab.advance(ttlMs + 10)
      await session.claimGranted('limits', READER)
    },
  },
  {
    name: 'more replicas than there are confirm nothing: the claim is refused, a renewal too, and what was granted can be given back',
    async run(lab) {
      const session = await lab.openSession()
      const request = session.createRequest('copied', { minReplicas: 100, ttlMs: 600 })
      await assert.rejects(lab.store.acquire(request), (error) => error instanceof StoreFailure && error.kind === 'refused')
      await lab.store.release('copied', request.id, { withdraw: true })
      const { id } = await session.claimGranted('copied')
      await assert.rejects(lab.store.renew('copied', id, 600, undefined, 100), StoreFailure)
      await lab.store.release('copied', id)
      await lab.assertFree('copied')
    },
  },
]
