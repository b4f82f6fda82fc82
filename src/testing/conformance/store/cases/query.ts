/** Conformance cases for `query`, `forceRelease`, `close` and the properties of a store. */

import assert from 'node:assert/strict'
import { countedClaim, needs, READER, type StoreCase } from '../fixture.js'
import { LONG_LEASE_MS } from '../session.js'

const INFO = JSON.stringify({ label: 'a b', host: 'höst', pid: 7, metadata: { text: ' "quoted"\n\\ {x} 😀 ', '': '' } })

export const queryCases: StoreCase[] = [
  {
    name: 'query returns holders with the fields of their requests',
    needsLimits: true,
    async run(fixture) {
      const session = await fixture.openSession()
      const { id, reply } = await session.claimGranted('seen', { ...countedClaim(2, 5), info: INFO, ttlMs: 20_000 })
      await fixture.advance(30)
      const { held, pending } = await fixture.peer.query({ name: 'seen' })
      const { ageMs, expiresInMs, ...rest } = held[0]!
      const expected = { name: 'seen', id, mode: 'counted', permits: 2, limit: 5, info: INFO, fencingToken: reply.fencingToken }
      assert.deepEqual(rest, expected)
      assert.ok(ageMs >= 25 && ageMs < 10_000, `unexpected ageMs ${ageMs}`)
      assert.ok(expiresInMs > 10_000 && expiresInMs <= 20_000 - 25 + fixture.requestsMs, `unexpected expiresInMs ${expiresInMs}`)
      assert.deepEqual([held.length, pending], [1, []])
    },
  },
  {
    name: 'query returns waiters with the fields of their requests, in queue order',
    async run(fixture) {
      const session = await fixture.openSession()
      const holder = await session.claimGranted('seen')
      const plain = await session.claimQueued('seen', { info: INFO })
      const reader = await session.claimQueued('seen', { ...READER, priority: -2 })
      const first = await session.claimQueued('seen', { priority: 3 })
      await fixture.advance(30)
      const { held, pending } = await fixture.peer.query({ name: 'seen' })
      const holders = held.map((record) => [record.id, record.mode, record.permits, record.limit])
      assert.deepEqual(holders, [[holder.id, 'exclusive', 1, 1]])
      const waiters = pending.map(({ ageMs, ...rest }) => {
        assert.ok(ageMs >= 25 && ageMs < 10_000, `unexpected ageMs ${ageMs}`)
        return rest
      })
      const writer = { name: 'seen', mode: 'exclusive', permits: 1, limit: 1, info: '' }
      assert.deepEqual(waiters, [
        { ...writer, id: first.id, priority: 3, position: 1 },
        { ...writer, id: plain.id, info: INFO, priority: 0, position: 2 },
        { name: 'seen', mode: 'counted', permits: 1, limit: 0, info: '', id: reader.id, priority: -2, position: 3 },
      ])
    },
  },
  {
    name: 'query returns all locks, or filters them by name or prefix',
    async run(fixture) {
      const session = await fixture.openSession()
      const names = ['app:a', 'app:b', 'app', 'ap', 'other', '*', 'app:?', 'app:[ab]', 'app\\:a', '{app:a}']
      for (const name of names) await session.claimGranted(name)
      const waiters = await Promise.all(names.map((name) => session.claimQueued(name)))
      const queryNames = async (filter: { name?: string; prefix?: string }) => {
        // On a slow store, the queries outlast a waiter that does not poll.
        await Promise.all(waiters.map((waiter) => session.resend(waiter)))
        const { held, pending } = await fixture.peer.query(filter)
        const heldNames = held.map((record) => record.name).sort()
        assert.deepEqual(pending.map((record) => record.name).sort(), heldNames)
        return heldNames
      }
      assert.deepEqual(await queryNames({}), [...names].sort())
      for (const value of [...names, 'app:', '', '{', 'app:[', 'nothing']) {
        const byName = names.filter((name) => name === value)
        assert.deepEqual(await queryNames({ name: value }), byName, `wrong result for the name ${value}`)
        const byPrefix = names.filter((name) => name.startsWith(value)).sort()
        assert.deepEqual(await queryNames({ prefix: value }), byPrefix, `wrong result for the prefix ${value}`)
      }
    },
  },
  {
    name: 'query omits expired and canceled claims',
    async run(fixture) {
      const session = await fixture.openSession()
      const { id } = await session.claimGranted('over', { ttlMs: 50 })
      await fixture.pollUntil('the lease to expire', async () => (await fixture.getHolders('over')).length === 0)
      assert.equal((await fixture.store.renew('over', id, LONG_LEASE_MS)).status, 'lost', 'a lease that query omits must be lost')
      await fixture.store.release('over', 'nobody.1', { withdraw: true })
      assert.deepEqual(await fixture.peer.query({}), { held: [], pending: [] })
    },
  },
  {
    name: 'query does not modify the lock',
    async run(fixture) {
      const session = await fixture.openSession()
      const { reply } = await session.claimGranted('seen', { ttlMs: 120 })
      for (let i = 0; i < 5; i++) await fixture.getHolders('seen')
      await fixture.assertHeldUntil('seen', reply.validUntilMs)
    },
  },
  {
    name: 'forceRelease removes and notifies all holders, and grants the next waiter',
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const holders = [
        await local.claimGranted('force', READER),
        await remote.claimGranted('force', READER),
        await local.claimGranted('force', READER),
      ]
      const writer = await remote.claimQueued('force')
      const later = await local.claimQueued('force', READER)
      assert.equal(await fixture.store.forceRelease('force'), 3)
      const ids = holders.map((holder) => holder.id).sort()
      // Count only notifications to the holders. Others may be hints, or may concern a grant that arrived too late to be used.
      const isRelevant = (id: string) => (fixture.harness.hintsOnly ? ids.includes(id) : id !== writer.id)
      // A store that polls can find its own write before the reply, and then notifies a holder twice.
      const getChangedIds = () => [...new Set([...local.changedIds, ...remote.changedIds])].filter(isRelevant).sort()
      await fixture.waitFor('the changed() notification', () => (getChangedIds().length >= 3 ? true : undefined))
      assert.deepEqual(getChangedIds(), ids)
      const grant = await remote.acceptGrant(writer)
      assert.ok(grant.fencingToken > holders[2]!.reply.fencingToken)
      for (const { id } of holders) {
        assert.equal((await fixture.store.renew('force', id, LONG_LEASE_MS)).status, 'lost')
        assert.equal((await fixture.store.release('force', id)).status, 'absent')
      }
      assert.deepEqual(await fixture.getWaiterIds('force'), [later.id])
      await fixture.peer.release('force', writer.id)
      await local.acceptGrant(later)
      await fixture.store.release('force', later.id)
      await fixture.assertFree('force')
    },
  },
  {
    name: 'forceRelease with an id removes only that holder, and grants the next waiter',
    skip: needs('canReleaseOne'),
    needsLimits: true,
    async run(fixture) {
      const [local, remote] = await fixture.openSessionPair()
      const stuck = await local.claimGranted('force', { ...countedClaim(2, 5), ttlMs: 2 * LONG_LEASE_MS })
      const healthy = [await remote.claimGranted('force', countedClaim(1, 5)), await local.claimGranted('force', countedClaim(2, 5))]
      const next = await remote.claimQueued('force', countedClaim(2, 5))
      assert.equal(await fixture.store.forceRelease('force', 'nobody.1'), 0)
      assert.equal(await fixture.peer.forceRelease('force', stuck.id), 1)
      assert.equal(await fixture.peer.forceRelease('force', stuck.id), 0)
      await fixture.waitFor('the changed() notification', () => local.changedIds.includes(stuck.id) || undefined)
      await remote.acceptGrant(next)
      assert.equal((await fixture.store.renew('force', stuck.id, LONG_LEASE_MS)).status, 'lost')
      for (const { id } of healthy) assert.equal((await fixture.store.renew('force', id, LONG_LEASE_MS)).status, 'held')
      const held = await fixture.getHolderIds('force')
      assert.deepEqual(held.sort(), [...healthy, next].map(({ id }) => id).sort())
      for (const id of held) assert.deepEqual(await fixture.store.release('force', id), { status: 'released' })
      const onlyHolder = await local.claimGranted('force')
      assert.equal(await fixture.store.forceRelease('force', onlyHolder.id), 1)
      await fixture.assertFree('force')
    },
  },
  {
    name: 'forceRelease does not affect other locks',
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('force')
      const other = await session.claimGranted('force2')
      assert.equal(await fixture.store.forceRelease('force'), 1)
      assert.equal(await fixture.store.forceRelease('force'), 0)
      assert.equal((await fixture.store.renew('force2', other.id, LONG_LEASE_MS)).status, 'held')
    },
  },
  {
    name: 'forceRelease does not count expired holders',
    async run(fixture) {
      const session = await fixture.openSession()
      await session.claimGranted('force', { ttlMs: 40 })
      await fixture.advance(140)
      assert.equal(await fixture.store.forceRelease('force'), 0)
    },
  },
  {
    name: 'exposes claimWindowMs, checkEveryMs and hasAnswered',
    async run(fixture) {
      const { store } = fixture
      const session = await fixture.openSession()
      await session.claimGranted('told')
      assert.equal(store.hasAnswered, true)
      assert.ok(store.claimWindowMs > 0 && Number.isFinite(store.claimWindowMs))
      assert.ok(store.checkEveryMs > 0 && Number.isFinite(store.checkEveryMs))
      assert.ok(store.checkEveryMs * 2 <= store.claimWindowMs, 'checkEveryMs must be at most half of claimWindowMs')
    },
  },
  {
    name: 'rejects every call with a StoreFailure after close, and allows a second close',
    async run(fixture) {
      const session = await fixture.openSession()
      const { request, id } = await session.claimGranted('closed')
      await fixture.store.release('closed', id)
      fixture.closedByCase = true
      await fixture.store.close()
      const calls = [
        () => fixture.store.acquire(request),
        () => fixture.store.renew('closed', id, LONG_LEASE_MS),
        () => fixture.store.release('closed', id),
        () => fixture.store.query({}),
        () => fixture.store.query({ name: 'closed' }),
        () => fixture.store.forceRelease('closed'),
        () => fixture.store.listen('another', session),
      ]
      for (const call of calls) {
        const error = await call().then(
          () => undefined,
          (reason: unknown) => reason,
        )
        assert.ok(error instanceof Error && error.name === 'StoreFailure', `${call} must reject with a StoreFailure, but got ${error}`)
      }
      await fixture.store.close()
    },
  },
]
