import { describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { getRejection } from '../../../support/locksmiths.js'
import { startQuorumServers } from '../../../support/servers/quorum.js'
import { describeEachStore } from '../../../support/stores.js'
import { getModes, startRequest } from '../../../support/web-locks.js'

/** Situations that do not occur in browsers: lost locks, unreachable or limited servers, and a closed locksmith. */

const TTL_MS = 10_000

/** Creates a locksmith with a fake clock and a test store. */
function createFixture() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, locks: createLocksmith({ store, ttlMs: TTL_MS }).locks }
}

const optionError = (reason: RegExp) => ({ code: 'LOCK_OPTION', message: expect.stringMatching(reason) })
const unreached = () => expect.unreachable('the callback must not run')

describeEachStore((store) => {
  const { create, redis, uniqueName } = store

  if (redis)
    test('requests made during an outage are granted in order', async () => {
      const { locks } = create({ graceMs: 2_000 })
      await locks.request('a', () => {})
      await redis.server.kill()
      const order: number[] = []
      const enqueue = (n: number) => locks.request('a', { mode: n % 3 === 0 ? 'shared' : 'exclusive' }, () => void order.push(n))
      const early = [0, 1, 2, 3].map(enqueue)
      // By now the earlier requests have failed once and are retrying periodically.
      expect(await getRejection(locks.request('a', { ifAvailable: true }, unreached))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
      const late = [4, 5, 6, 7].map(enqueue)
      await redis.server.restart()
      const afterwards = [8, 9].map(enqueue)
      await Promise.all([...early, ...late, ...afterwards])
      expect(order).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
    })

  describe('close', () => {
    test('rejects waiters, and lets aborted callbacks finish', async () => {
      const [locksmith, other] = [create(), create()]
      const name = uniqueName()
      const { locks } = locksmith
      const holder = startRequest(locks, name)
      const lock = await holder.granted
      lock?.signal.addEventListener('abort', () => holder.end('finished'))
      const waiting = locks.request(name, unreached)
      expect((await getModes(locks, name)).pending).toHaveLength(1)
      const next = other.locks.request(name, () => 'next')
      const closed = locksmith.close()
      expect(await getRejection(waiting)).toMatchObject({ code: 'LOCK_CLOSED' })
      expect(await holder.done).toBe('finished')
      expect(await next).toBe('next')
      await closed
      expect(await getRejection(locks.request(name, unreached))).toMatchObject({ code: 'LOCK_CLOSED' })
      expect(await getRejection(locks.query())).toMatchObject({ code: 'LOCK_CLOSED' })
    })
  })

  if (redis)
    test('with the halocksmith 2 protocol, steal takes the lock from its holder', async () => {
      const { locks } = create({ protocol: 'setnx', pollMs: 10 })
      const holder = startRequest(locks, 'a')
      await holder.granted
      const ended = getRejection(holder.done)
      expect(await locks.request('a', { steal: true }, () => 'stolen')).toBe('stolen')
      expect(await ended).toMatchObject({ name: 'AbortError' })
      holder.end('late')
    })

  if (redis)
    test('on a quorum of independent servers, steal is rejected with the reason and other requests work', async ({ skip }) => {
      const { createLocksmith: openLocksmith } = await startQuorumServers(3, skip)
      const [local, other] = [openLocksmith().locks, openLocksmith().locks]
      const holder = startRequest(local, 'a')
      await holder.granted
      expect(await getRejection(other.request('a', { steal: true }, unreached))).toMatchObject(
        optionError(/Redis quorum\. Use forceRelease/),
      )
      expect(await other.request('a', { ifAvailable: true }, (lock) => lock)).toBeNull()
      const readers = [local, other].map((locks) => startRequest(locks, 'a', { mode: 'shared' }))
      holder.end('kept')
      expect(await holder.done).toBe('kept')
      expect((await Promise.all(readers.map(({ granted }) => granted))).map((lock) => lock?.mode)).toEqual(['shared', 'shared'])
      for (const { end } of readers) end()
    })
})

test('a lock that the server has lost counts as stolen', async () => {
  const { store, locks } = createFixture()
  const holder = startRequest(locks, 'a')
  const lock = await holder.granted
  await store.loseLock('a')
  expect(await getRejection(holder.done)).toMatchObject({ name: 'AbortError', cause: { code: 'LOCK_LOST' } })
  expect(lock?.signal.reason).toMatchObject({ code: 'LOCK_LOST' })
})

test('during an outage, a request rejects when its lease may have expired, and not before', async () => {
  const { clock, store, locks } = createFixture()
  const holder = startRequest(locks, 'a')
  const lock = await holder.granted
  await store.disconnect()
  await clock.advance(TTL_MS / 2)
  expect(lock?.signal.aborted).toBe(false)
  await clock.advance(TTL_MS / 2)
  expect(await getRejection(holder.done)).toMatchObject({ name: 'AbortError' })
})

test('a callback that finished in time returns its result even if the release gets no reply', async () => {
  const { clock, store, locks } = createFixture()
  const holder = startRequest(locks, 'a')
  await holder.granted
  await store.disconnect()
  holder.end('done in time')
  await clock.advance(TTL_MS)
  expect(await holder.done).toBe('done in time')
})

test('a request waits no longer than the waitMs of its locksmith', async () => {
  const { locks } = createLocksmith({ store: new TestStore(), waitMs: 20 })
  const holder = startRequest(locks, 'a')
  await holder.granted
  expect(await getRejection(locks.request('a', unreached))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  holder.end()
})

test('during an outage, ifAvailable and steal fail while other requests wait', async () => {
  const { store, locks } = createFixture()
  await locks.request('a', () => {})
  await store.disconnect()
  const waiting = locks.request('a', () => 'back')
  for (const options of [{ ifAvailable: true }, { steal: true }]) {
    expect(await getRejection(locks.request('a', options, unreached))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  }
  expect(await getRejection(locks.query())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await store.reconnect()
  expect(await waiting).toBe('back')
})
