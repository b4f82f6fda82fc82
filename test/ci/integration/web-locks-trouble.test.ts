import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { errorOf, useLocksmiths } from '../../support/locksmiths.js'
import { startIndependents } from '../../support/servers/independents.js'
import { useRedis } from '../../support/servers/redis.js'
import { modesOf, onEachStore, request } from '../../support/web-locks.js'

/** What browsers do not know: locks that are lost, servers that are away or can't do all, and a locksmith that is closed. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const TTL_MS = 10_000

/** A locksmith whose time and whose server are the test's. */
function stage() {
  const clock = new FakeClock()
  const store = new TestStore({ clock })
  return { clock, store, locks: createLocksmith({ store, ttlMs: TTL_MS }).locks }
}

const refused = (reason: RegExp) => ({ code: 'LOCK_OPTION', message: expect.stringMatching(reason) })
const unreached = () => expect.unreachable('the callback must not run')

test('a lock that the server has lost counts as stolen', async () => {
  const { store, locks } = stage()
  const holder = request(locks, 'a')
  const lock = await holder.granted
  await store.loseLock('a')
  expect(await errorOf(holder.done)).toMatchObject({ name: 'AbortError', cause: { code: 'LOCK_LOST' } })
  expect(lock?.signal.reason).toMatchObject({ code: 'LOCK_LOST' })
})

test('with the server away, a request rejects when its lease may have ended, and not before', async () => {
  const { clock, store, locks } = stage()
  const holder = request(locks, 'a')
  const lock = await holder.granted
  await store.disconnect()
  await clock.advance(TTL_MS / 2)
  expect(lock?.signal.aborted).toBe(false)
  await clock.advance(TTL_MS / 2)
  expect(await errorOf(holder.done)).toMatchObject({ name: 'AbortError' })
})

test('a callback that ended in time has its result, though the release was not answered', async () => {
  const { clock, store, locks } = stage()
  const holder = request(locks, 'a')
  await holder.granted
  await store.disconnect()
  holder.end('done in time')
  await clock.advance(TTL_MS)
  expect(await holder.done).toBe('done in time')
})

test('a request waits no longer than the waitMs of its locksmith', async () => {
  const { locks } = createLocksmith({ store: new TestStore(), waitMs: 20 })
  const holder = request(locks, 'a')
  await holder.granted
  expect(await errorOf(locks.request('a', unreached))).toMatchObject({ code: 'LOCK_TIMEOUT' })
  holder.end()
})

test('with the server away, ifAvailable and steal fail, while others wait for its return', async () => {
  const { store, locks } = stage()
  await locks.request('a', () => {})
  await store.disconnect()
  const waits = locks.request('a', () => 'back')
  for (const options of [{ ifAvailable: true }, { steal: true }]) {
    expect(await errorOf(locks.request('a', options, unreached))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  }
  expect(await errorOf(locks.query())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  await store.reconnect()
  expect(await waits).toBe('back')
})

test('requests that were made while the server was away are granted in their order', async () => {
  const { locks } = makeLocksmith()
  await locks.request('a', () => {})
  await redis.server.kill()
  const order: number[] = []
  const ask = (n: number) => locks.request('a', { mode: n % 3 === 0 ? 'shared' : 'exclusive' }, () => void order.push(n))
  const early = [0, 1, 2, 3].map(ask)
  // By now those before have failed, and try again from time to time.
  expect(await errorOf(locks.request('a', { ifAvailable: true }, unreached))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  const late = [4, 5, 6, 7].map(ask)
  await redis.server.restart()
  const afterwards = [8, 9].map(ask)
  await Promise.all([...early, ...late, ...afterwards])
  expect(order).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
})

onEachStore('close', (make, fresh) => {
  test('ends those who wait, and lets callbacks that heard of it finish', async () => {
    const [locksmith, other] = [make(), make()]
    const name = fresh()
    const { locks } = locksmith
    const holder = request(locks, name)
    const lock = await holder.granted
    lock?.signal.addEventListener('abort', () => holder.end('finished'))
    const waits = locks.request(name, unreached)
    expect((await modesOf(locks, name)).pending).toHaveLength(1)
    const next = other.locks.request(name, () => 'next')
    const closed = locksmith.close()
    expect(await errorOf(waits)).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(await holder.done).toBe('finished')
    expect(await next).toBe('next')
    await closed
    expect(await errorOf(locks.request(name, unreached))).toMatchObject({ code: 'LOCK_CLOSED' })
    expect(await errorOf(locks.query())).toMatchObject({ code: 'LOCK_CLOSED' })
  })
})

test('beside halocksmith 2 nobody can steal, and the error says why; all else works', async () => {
  const { locks } = makeLocksmith({ protocol: 'setnx', pollMs: 10 })
  const holder = request(locks, 'a')
  await holder.granted
  expect(await errorOf(locks.request('a', { steal: true }, unreached))).toMatchObject(refused(/steal: processes of halocksmith 2/))
  expect(await locks.request('a', { ifAvailable: true }, (lock) => lock)).toBeNull()
  holder.end('kept')
  expect(await holder.done).toBe('kept')
})

test('on several independent servers nobody can steal, and the error says why; all else works', async ({ skip }) => {
  const { make } = await startIndependents(3, skip)
  const [one, other] = [make().locks, make().locks]
  const holder = request(one, 'a')
  await holder.granted
  expect(await errorOf(other.request('a', { steal: true }, unreached))).toMatchObject(refused(/independent servers: use forceRelease/))
  expect(await other.request('a', { ifAvailable: true }, (lock) => lock)).toBeNull()
  const readers = [one, other].map((locks) => request(locks, 'a', { mode: 'shared' }))
  holder.end('kept')
  expect(await holder.done).toBe('kept')
  expect((await Promise.all(readers.map(({ granted }) => granted))).map((lock) => lock?.mode)).toEqual(['shared', 'shared'])
  for (const { end } of readers) end()
})
