import { describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { TestStore } from '../../../src/testing/index.js'
import { getRejection, waitForWaiters, waitUntilFree } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease } from '../../support/real-clocks.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { describeEachStore } from '../../support/stores.js'

/** Downgrading a write lock to a read lock. Each locksmith simulates a separate process. */

let count = 0

describeEachStore((store) => {
  const { create } = store

  describe('downgrade', () => {
    const uniqueName = () => `page${count++}`

    test('admits waiting readers of all processes immediately, and writers after the last reader releases', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const writer = await locksmith.readWriteLock(name).write.acquire()
      const reading = [locksmith, other, create()].map((instance) => instance.readWriteLock(name).read.acquire())
      await waitForWaiters(locksmith, name, 3)
      const writing = create().readWriteLock(name).write.acquire()
      await waitForWaiters(locksmith, name, 4)
      await writer.downgrade()
      const readers = await Promise.all(reading)
      expect(writer.state).toBe('held')
      for (const reader of readers) expect(reader.fencingToken).toBeGreaterThan(writer.fencingToken)
      const { held, pending } = await locksmith.query({ name })
      expect(held.map(({ mode, limit }) => [mode, limit])).toEqual(Array(4).fill(['shared', null]))
      expect(pending).toMatchObject([{ mode: 'exclusive' }])
      for (const lock of [writer, ...readers]) {
        expect(await locksmith.tryAcquire(name)).toBeNull()
        expect(await lock.release()).toEqual({ released: true })
      }
      const next = await writing
      expect(next.fencingToken).toBeGreaterThan(Math.max(...readers.map((reader) => reader.fencingToken)))
      await next.release()
      await waitUntilFree(locksmith, name)
    })

    test('does not admit a waiting local or remote writer during the downgrade', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const writer = await locksmith.acquire(name)
      const waiting = [locksmith.acquire(name), other.acquire(name)]
      await waitForWaiters(locksmith, name, 2)
      await writer.downgrade()
      await writer.downgrade()
      expect(await locksmith.query({ name })).toMatchObject({ held: [{ mode: 'shared' }], pending: [{}, {}] })
      await writer.release()
      // The requests travel on separate connections, so either can be first in the queue.
      await Promise.all(waiting.map(async (next) => (await next).release()))
    })

    test('gives later readers a larger token after a local handoff', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const first = await locksmith.acquire(name)
      const second = locksmith.acquire(name)
      await waitForWaiters(locksmith, name)
      await first.release()
      const writer = await second
      await writer.downgrade()
      const reader = await other.readWriteLock(name).read.acquire()
      expect(reader.fencingToken).toBeGreaterThan(writer.fencingToken)
      expect(writer.fencingToken).toBeGreaterThan(first.fencingToken)
      for (const lock of [reader, writer]) expect(await lock.release()).toEqual({ released: true })
    })

    test('keeps renewing the lock', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const lock = await locksmith.acquire(name, { ttlMs: LEASE_MS })
      await lock.downgrade()
      await outlastLease(lock)
      expect(await lock.release()).toEqual({ released: true })
    })

    test('downgrades every name of a lock on several names', async () => {
      const [locksmith, other] = [create(), create()]
      const names = [uniqueName(), uniqueName()]
      const lock = await locksmith.acquire(names)
      await lock.downgrade()
      for (const name of names) {
        expect(await other.tryAcquire(name)).toBeNull()
        await (await other.readWriteLock(name).read.acquire({ waitMs: 0 })).release()
      }
      expect(await lock.release()).toEqual({ released: true })
    })

    test('is a no-op for a reader, and rejects for semaphore permits', async () => {
      const [locksmith, name] = [create(), uniqueName()]
      const reader = await locksmith.readWriteLock(name).read.acquire()
      await reader.downgrade()
      expect(await reader.release()).toEqual({ released: true })
      const permit = await locksmith.semaphore(name, 2).acquire()
      expect(await getRejection(permit.downgrade())).toMatchObject({ code: 'LOCK_OPTION', option: 'downgrade' })
      expect(await permit.release()).toEqual({ released: true })
    })

    test('rejects with LOCK_CONFLICT and stays exclusive while a semaphore claim waits for the name', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const writer = await locksmith.acquire(name)
      const permit = other.semaphore(name, 2).acquire()
      await waitForWaiters(locksmith, name)
      const error = await getRejection(writer.downgrade())
      expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: name, message: expect.stringContaining('with the limit 2') })
      expect((await locksmith.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
      expect(writer.state).toBe('held')
      await writer.release()
      await (await permit).release()
    })

    test('rejects with LOCK_LOST for a released or lost lock', async () => {
      const [locksmith, other, name] = [create(), create(), uniqueName()]
      const released = await locksmith.acquire(name)
      await released.release()
      expect(await getRejection(released.downgrade())).toMatchObject({ code: 'LOCK_LOST' })
      const lost = await locksmith.acquire(name)
      await other.forceRelease(name)
      const next = await other.acquire(name)
      expect(await getRejection(lost.downgrade())).toMatchObject({ code: 'LOCK_LOST' })
      expect(lost.signal.aborted).toBe(true)
      expect((await locksmith.query({ name })).held).toMatchObject([{ mode: 'exclusive' }])
      await next.release()
    })
  })
})

test('rejects with LOCK_UNAVAILABLE while the store is unreachable, and succeeds on retry', async () => {
  const flakyStore = new TestStore()
  const [locksmith, other] = [createLocksmith({ store: flakyStore }), createLocksmith({ store: flakyStore })]
  const lock = await locksmith.acquire('page')
  await flakyStore.disconnect()
  expect(await getRejection(lock.downgrade())).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'page' })
  expect(lock.remainingMs).toBeGreaterThan(0)
  await flakyStore.reconnect()
  await lock.downgrade()
  await (await other.readWriteLock('page').read.acquire({ waitMs: 0 })).release()
  await Promise.all([locksmith.close(), other.close()])
})

test('rejects on independent servers and leaves the lock unchanged', async ({ skip }) => {
  const { createLocksmith: openLocksmith } = await startQuorumServers(3, skip)
  const locksmith = openLocksmith()
  const lock = await locksmith.acquire('page')
  expect(await getRejection(lock.downgrade())).toMatchObject({ code: 'LOCK_OPTION', option: 'downgrade' })
  expect(lock.state).toBe('held')
  expect(await lock.release()).toEqual({ released: true })
})
