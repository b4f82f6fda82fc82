/** Conformance cases for stores with `detectsProcessExit`, whose locks last as long as their process. Unsubscribing simulates an exit. */

import assert from 'node:assert/strict'
import { type StoreFixture, skipUnless } from '../fixture.js'
import { LONG_LEASE_MS, type TestSession } from '../session.js'

const UNTIL_EXIT = { keepForMs: Number.POSITIVE_INFINITY }

/** Acquires the lock and waits until its `ttlMs` has elapsed. */
async function holdPastTtl(fixture: StoreFixture, session: TestSession, overrides = {}) {
  const ttlMs = fixture.scaleLeaseMs(100)
  const claim = await session.claimGranted('ship', { ttlMs, ...overrides })
  await fixture.advance(2 * ttlMs)
  return claim
}

async function isFree(fixture: StoreFixture): Promise<boolean> {
  const session = await fixture.openSession(fixture.peer)
  const { id, reply } = await session.claim('ship', { queue: false })
  await fixture.peer.release('ship', id)
  return reply.status === 'granted'
}

export const processExitCases = skipUnless('detectsProcessExit', [
  {
    name: 'keeps a lock beyond ttlMs while its process runs, and reports no expiry',
    async run(fixture) {
      const { id, reply } = await holdPastTtl(fixture, await fixture.openSession(), UNTIL_EXIT)
      assert.equal(reply.validUntilMs, Number.POSITIVE_INFINITY)
      assert.equal(await isFree(fixture), false)
      const expiries = (await fixture.getHolders('ship')).map(({ expiresInMs }) => expiresInMs)
      assert.deepEqual(expiries, [Number.POSITIVE_INFINITY])
      const binding = { session: id.split('.')[0], ...UNTIL_EXIT }
      const renewed = await fixture.store.renew('ship', id, LONG_LEASE_MS, undefined, undefined, binding)
      assert.equal(renewed.status === 'held' && renewed.validUntilMs, Number.POSITIVE_INFINITY)
      assert.deepEqual(await fixture.store.release('ship', id), { status: 'released' })
    },
  },
  {
    name: 'keeps a lock that was granted from the queue beyond ttlMs once the holder confirms it',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const first = await local.claimGranted('ship', UNTIL_EXIT)
      const ttlMs = fixture.scaleLeaseMs(100)
      const next = await remote.claimQueued('ship', { ttlMs, ...UNTIL_EXIT })
      await fixture.store.release('ship', first.id)
      await remote.waitForGrant(next.id)
      assert.equal((await remote.resend(next)).status, 'granted')
      await fixture.advance(2 * ttlMs)
      assert.equal(await isFree(fixture), false)
      assert.deepEqual(await fixture.peer.release('ship', next.id), { status: 'released' })
    },
  },
  {
    name: 'releases the lock and notifies the next waiter when the holder exits',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      await local.claimGranted('ship', UNTIL_EXIT)
      const next = await remote.claimQueued('ship')
      await local.unsubscribe()
      await remote.acceptGrant(next)
    },
  },
  {
    name: 'grants a try-acquire after the holder exits, regardless of its lease',
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('ship')
      await session.unsubscribe()
      assert.equal(await isFree(fixture), true)
      assert.deepEqual(await fixture.getHolders('ship'), [])
    },
  },
  {
    name: 'expires a lock without keepForMs after ttlMs',
    async run(fixture) {
      await holdPastTtl(fixture, await fixture.openSession())
      assert.equal(await isFree(fixture), true)
    },
  },
  {
    name: 'expires a lock after a finite keepForMs',
    async run(fixture) {
      const keepForMs = fixture.scaleLeaseMs(300)
      const session = await fixture.openSession()
      const { reply } = await session.claimGranted('ship', { ttlMs: fixture.scaleLeaseMs(100), keepForMs })
      await fixture.assertHeldUntil('ship', reply.validUntilMs, reply.validUntilMs + 2_000)
      assert.ok(reply.validUntilMs > fixture.now() - 2_000)
    },
  },
  {
    name: 'keeps a detached lock for its lease, and binds it to the process that takes it over',
    async run(fixture) {
      const [sender, receiver] = await fixture.openSessionPair()
      const { id } = await sender.claimGranted('ship', UNTIL_EXIT)
      const ttlMs = fixture.scaleLeaseMs(400)
      const detached = await fixture.store.renew('ship', id, ttlMs, undefined, undefined, { session: undefined })
      assert.ok(detached.status === 'held' && detached.validUntilMs <= fixture.now() + ttlMs)
      await fixture.runBefore(detached.validUntilMs, async () => {
        await sender.unsubscribe()
        assert.equal(await isFree(fixture), false)
        const attached = await fixture.peer.renew('ship', id, ttlMs, undefined, undefined, { session: receiver.name, ...UNTIL_EXIT })
        assert.equal(attached.status === 'held' && attached.validUntilMs, Number.POSITIVE_INFINITY)
      })
      await fixture.advance(2 * ttlMs)
      assert.equal(await isFree(fixture), false)
      await receiver.unsubscribe()
      assert.equal(await isFree(fixture), true)
    },
  },
  {
    name: 'expires a detached lock that no process takes over',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('ship', UNTIL_EXIT)
      const detached = await fixture.store.renew('ship', id, fixture.scaleLeaseMs(100), undefined, undefined, { session: undefined })
      assert.ok(detached.status === 'held')
      await fixture.assertHeldUntil('ship', detached.validUntilMs, detached.validUntilMs + 2_000)
    },
  },
])
