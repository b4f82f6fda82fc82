import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { errorOf, free, useLocksmiths, waitersOf } from '../support/locksmiths.js'
import { LEASE_MS, outlastLease } from '../support/real-clocks.js'
import { startIndependents } from '../support/servers/independents.js'
import { useRedis } from '../support/servers/redis.js'

/** Writers that become readers. Each locksmith is another process to the others. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const store = new TestStore()

const SERVERS: [string, () => Locksmith][] = [
  ['Redis', () => makeLocksmith()],
  ['memory', () => createLocksmith({ store })],
]

let count = 0
describe.each(SERVERS)('downgrade, with locks in %s', (_, make) => {
  const fresh = () => `page${count++}`

  test('readers everywhere enter at once, and writers when all of them have gone', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const writer = await one.readWriteLock(name).write.acquire()
    const reading = [one, other, make()].map((each) => each.readWriteLock(name).read.acquire())
    await waitersOf(one, name, 3)
    const writing = make().readWriteLock(name).write.acquire()
    await waitersOf(one, name, 4)
    await writer.downgrade()
    const readers = await Promise.all(reading)
    expect(writer.state).toBe('held')
    for (const reader of readers) expect(reader.fencingToken).toBeGreaterThan(writer.fencingToken)
    const { held, pending } = await one.query({ name })
    expect(held.map(({ mode, limit }) => [mode, limit])).toEqual(Array(4).fill(['shared', null]))
    expect(pending).toMatchObject([{ mode: 'exclusive' }])
    for (const lock of [writer, ...readers]) {
      expect(await one.tryAcquire(name)).toBeNull()
      expect(await lock.release()).toEqual({ released: true })
    }
    const next = await writing
    expect(next.fencingToken).toBeGreaterThan(Math.max(...readers.map((reader) => reader.fencingToken)))
    await next.release()
    await free(one, name)
  })

  test('a writer that waits does not get in between, whoever it belongs to', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const writer = await one.acquire(name)
    const waiting = [one.acquire(name), other.acquire(name)]
    await waitersOf(one, name, 2)
    await writer.downgrade()
    await writer.downgrade()
    expect(await one.query({ name })).toMatchObject({ held: [{ mode: 'shared' }], pending: [{}, {}] })
    await writer.release()
    for (const next of waiting) await (await next).release()
  })

  test('after a hand-off inside the process, the readers who come then have a larger token', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const first = await one.acquire(name)
    const second = one.acquire(name)
    await waitersOf(one, name)
    await first.release()
    const writer = await second
    await writer.downgrade()
    const reader = await other.readWriteLock(name).read.acquire()
    expect(reader.fencingToken).toBeGreaterThan(writer.fencingToken)
    expect(writer.fencingToken).toBeGreaterThan(first.fencingToken)
    for (const lock of [reader, writer]) expect(await lock.release()).toEqual({ released: true })
  })

  test('it is renewed as before', async () => {
    const [one, name] = [make(), fresh()]
    const lock = await one.acquire(name, { ttlMs: LEASE_MS })
    await lock.downgrade()
    await outlastLease(lock)
    expect(await lock.release()).toEqual({ released: true })
  })

  test('a lock on several names is downgraded as a whole', async () => {
    const [one, other] = [make(), make()]
    const names = [fresh(), fresh()]
    const lock = await one.acquire(names)
    await lock.downgrade()
    for (const name of names) {
      expect(await other.tryAcquire(name)).toBeNull()
      await (await other.readWriteLock(name).read.acquire({ waitMs: 0 })).release()
    }
    expect(await lock.release()).toEqual({ released: true })
  })

  test('a reader stays one; permits of a semaphore are refused', async () => {
    const [one, name] = [make(), fresh()]
    const reader = await one.readWriteLock(name).read.acquire()
    await reader.downgrade()
    expect(await reader.release()).toEqual({ released: true })
    const permit = await one.semaphore(name, 2).acquire()
    expect(await errorOf(permit.downgrade())).toMatchObject({ code: 'LOCK_OPTION', option: 'downgrade' })
    expect(await permit.release()).toEqual({ released: true })
  })

  test('while somebody waits for permits of the name it is a conflict, and the writer stays one', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const writer = await one.acquire(name)
    const permit = other.semaphore(name, 2).acquire()
    await waitersOf(one, name)
    const error = await errorOf(writer.downgrade())
    expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: name, message: expect.stringContaining('with the limit 2') })
    expect((await one.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
    expect(writer.state).toBe('held')
    await writer.release()
    await (await permit).release()
  })

  test('what is not held any more can not be downgraded', async () => {
    const [one, other, name] = [make(), make(), fresh()]
    const released = await one.acquire(name)
    await released.release()
    expect(await errorOf(released.downgrade())).toMatchObject({ code: 'LOCK_LOST' })
    const lost = await one.acquire(name)
    await other.forceRelease(name)
    const next = await other.acquire(name)
    expect(await errorOf(lost.downgrade())).toMatchObject({ code: 'LOCK_LOST' })
    expect(lost.signal.aborted).toBe(true)
    expect((await one.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
    await next.release()
  })
})

test('a server that is away leaves a lock that may be either, and asking again makes it certain', async () => {
  const own = new TestStore()
  const [one, other] = [createLocksmith({ store: own }), createLocksmith({ store: own })]
  const lock = await one.acquire('page')
  await own.disconnect()
  expect(await errorOf(lock.downgrade())).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'page' })
  expect(lock.remainingMs).toBeGreaterThan(0)
  await own.reconnect()
  await lock.downgrade()
  await (await other.readWriteLock('page').read.acquire({ waitMs: 0 })).release()
  await Promise.all([one.close(), other.close()])
})

test('several independent servers refuse it, and the lock stays as it is', async ({ skip }) => {
  const { make } = await startIndependents(3, skip)
  const one = make()
  const lock = await one.acquire('page')
  expect(await errorOf(lock.downgrade())).toMatchObject({ code: 'LOCK_OPTION', option: 'downgrade' })
  expect(lock.state).toBe('held')
  expect(await lock.release()).toEqual({ released: true })
})
