import { describe, expect, test } from 'vitest'
import type { HeldLock } from '../../../src/index.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { NO_HANDOFF } from '../../support/mode.mjs'
import { describeEachStore } from '../../support/stores.js'

/** Semaphores, read-write locks and priorities: which claims can hold a lock concurrently, and in which order they are granted. */

/** Records the order of acquisitions. */
class AcquisitionLog {
  readonly entries: string[] = []
  async enter(label: string, acquiring: Promise<HeldLock>): Promise<HeldLock> {
    const lock = await acquiring
    this.entries.push(label)
    return lock
  }
}

describeEachStore((store) => {
  const { create } = store

  describe('a semaphore', () => {
    test('admits holders up to its limit', async () => {
      const [a, b] = [create().semaphore('s', 3), create().semaphore('s', 3)]
      expect(a).toMatchObject({ name: 's', limit: 3 })
      const onePermit = await a.acquire()
      const twoPermits = await b.acquire({ permits: 2 })
      expect(await a.tryAcquire()).toBeNull()
      await onePermit.release()
      expect(await b.tryAcquire({ permits: 2 })).toBeNull()
      const next = await a.tryAcquire()
      expect(next?.fencingToken).toBeGreaterThan(twoPermits.fencingToken)
    })

    test('grants all permits to one claim, or to several claims of one locksmith', async () => {
      const semaphore = create().semaphore('s', 3)
      const all = await semaphore.acquire({ permits: 3 })
      expect(await semaphore.tryAcquire()).toBeNull()
      await all.release()
      const locks = await Promise.all([semaphore.acquire(), semaphore.acquire(), semaphore.acquire()])
      expect(new Set(locks.map(({ fencingToken }) => fencingToken)).size).toBe(3)
    })

    test('does not let a smaller claim overtake a larger one', async () => {
      const locksmith = create()
      const semaphore = locksmith.semaphore('s', 3)
      const log = new AcquisitionLog()
      const first = await semaphore.acquire({ permits: 2 })
      const large = log.enter('large', semaphore.acquire({ permits: 3 }))
      await waitForWaiters(locksmith, 's', 1)
      const small = log.enter('small', semaphore.acquire())
      await waitForWaiters(locksmith, 's', 2)
      await first.release()
      await (await large).release()
      await (await small).release()
      expect(log.entries).toEqual(['large', 'small'])
    })

    test('holds the permits while a callback runs', async () => {
      const semaphore = create().semaphore('s', 2)
      await semaphore.using({ permits: 2 }, async (lock) => {
        expect(lock.state).toBe('held')
        expect(await semaphore.tryAcquire()).toBeNull()
      })
      await semaphore.using(() => {})
      await store.expectNoLocks()
    })

    test('reports its permits and limit in query()', async () => {
      const locksmith = create()
      await locksmith.semaphore('s', 5).acquire({ permits: 2 })
      const waiting = getRejection(locksmith.semaphore('s', 5).acquire({ permits: 4 }))
      const [waiter] = await waitForWaiters(locksmith, 's')
      expect(waiter).toMatchObject({ mode: 'shared', permits: 4, limit: 5 })
      expect((await locksmith.query({ name: 's' })).held).toMatchObject([{ mode: 'shared', permits: 2, limit: 5 }])
      await locksmith.close()
      expect(await waiting).toMatchObject({ code: 'LOCK_CLOSED' })
    })

    test("applies each claim's own limit if limits differ, as during a rolling deploy", async () => {
      const [older, newer] = [create().semaphore('s', 3), create().semaphore('s', 5)]
      const held = await older.acquire({ permits: 3 })
      const more = await newer.acquire({ permits: 2 })
      expect(await newer.tryAcquire()).toBeNull()
      const waiting = older.acquire()
      await waitForWaiters(create(), 's')
      await more.release()
      expect(await newer.tryAcquire(), 'does not overtake the waiter').toBeNull()
      await held.release()
      await (await waiting).release()
      await store.expectNoLocks()
    })

    test('conflicts with readers of the same name, without affecting holders or waiters', async () => {
      const [a, b] = [create(), create()]
      const held = await a.semaphore('s', 3).acquire({ permits: 3 })
      const waiting = a.semaphore('s', 3).acquire()
      await waitForWaiters(b, 's')
      const { read } = b.readWriteLock('s')
      const error = await getRejection(read.acquire())
      expect(error).toMatchObject({ code: 'LOCK_CONFLICT', key: 's' })
      expect(error.message).toBe(
        'Failed to acquire lock "s": it is in use with the limit 3, but was requested as a read lock. Use a different lock name',
      )
      expect(await getRejection(read.tryAcquire())).toMatchObject({ code: 'LOCK_CONFLICT' })
      held.assertHeld()
      await held.release()
      await (await waiting).release()
      // Once the name is unused, it can serve as a read-write lock.
      await (await read.acquire()).release()
      await store.expectNoLocks()
    })

    test('and a mutex with the same name exclude each other without a conflict', async () => {
      const locksmith = create()
      const lock = await locksmith.acquire('s')
      expect(await locksmith.semaphore('s', 3).tryAcquire()).toBeNull()
      await lock.release()
      const permit = await locksmith.semaphore('s', 3).acquire()
      expect(await locksmith.tryAcquire('s')).toBeNull()
      await permit.release()
    })
  })

  describe('a read-write lock', () => {
    test('admits many readers or one writer', async () => {
      const [a, b] = [create().readWriteLock('rw'), create().readWriteLock('rw')]
      const readers = await Promise.all([a.read.acquire(), b.read.acquire(), a.read.acquire()])
      expect(await a.write.tryAcquire()).toBeNull()
      for (const reader of readers) await reader.release()
      const writer = await b.write.acquire()
      expect(await a.read.tryAcquire()).toBeNull()
      expect(await a.write.tryAcquire()).toBeNull()
      await writer.release()
      expect(await a.read.tryAcquire()).not.toBeNull()
    })

    test('admits all readers queued ahead of a writer concurrently, even from one process', async () => {
      const [a, b, c] = [create(), create(), create()]
      const first = await c.readWriteLock('rw').write.acquire()
      await a.query()
      const readers = Promise.all(Array.from({ length: 5 }, () => a.readWriteLock('rw').read.acquire()))
      await waitForWaiters(a, 'rw', 5)
      const writer = b.readWriteLock('rw').write.acquire()
      await waitForWaiters(a, 'rw', 6)
      const late = a.readWriteLock('rw').read.acquire()
      await waitForWaiters(a, 'rw', 7)
      await first.release()
      // No reader releases until all of them hold the lock.
      const locks = await readers
      expect((await waitForWaiters(a, 'rw', 2)).map(({ mode }) => mode)).toEqual(['exclusive', 'shared'])
      await Promise.all(locks.map((lock) => lock.release()))
      await Promise.all([writer, late].map(async (acquiring) => (await acquiring).release()))
    })

    test('is strictly first come, first served between readers and writers', async () => {
      const locksmith = create(NO_HANDOFF)
      const other = create(NO_HANDOFF)
      const log = new AcquisitionLog()
      const first = await locksmith.readWriteLock('rw').read.acquire()
      const steps = [
        ['writer 1', other.readWriteLock('rw').write],
        ['reader 1', locksmith.readWriteLock('rw').read],
        ['reader 2', other.readWriteLock('rw').read],
        ['writer 2', locksmith.readWriteLock('rw').write],
        ['reader 3', locksmith.readWriteLock('rw').read],
      ] as const
      const acquisitions: Promise<HeldLock>[] = []
      for (const [i, [label, definition]] of steps.entries()) {
        acquisitions.push(log.enter(label, definition.acquire()))
        await waitForWaiters(locksmith, 'rw', i + 1)
      }
      // A waiting writer blocks a reader that could otherwise acquire immediately.
      expect(await locksmith.readWriteLock('rw').read.tryAcquire()).toBeNull()
      await first.release()
      const writer = await acquisitions[0]!
      expect(log.entries).toEqual(['writer 1'])
      await writer.release()
      const readers = [await acquisitions[1]!, await acquisitions[2]!]
      expect(log.entries.toSorted()).toEqual(['reader 1', 'reader 2', 'writer 1'])
      for (const reader of readers) await reader.release()
      await (await acquisitions[3]!).release()
      await (await acquisitions[4]!).release()
      expect(log.entries.slice(3)).toEqual(['writer 2', 'reader 3'])
      await store.expectNoLocks()
    })

    test('reports readers with a null limit in query()', async () => {
      const locksmith = create()
      await locksmith.readWriteLock('rw').read.acquire()
      expect((await locksmith.query({ name: 'rw' })).held).toMatchObject([{ mode: 'shared', permits: 1, limit: null }])
    })

    test('conflicts with a semaphore while the name is in use', async () => {
      const locksmith = create()
      const reader = await locksmith.readWriteLock('rw').read.acquire()
      expect((await getRejection(locksmith.semaphore('rw', 2).acquire())).message).toBe(
        'Failed to acquire lock "rw": it is in use as a read lock, but was requested with the limit 2. Use a different lock name',
      )
      reader.assertHeld()
    })
  })

  test('grants higher priorities first, and equal priorities in arrival order', async () => {
    const [a, b] = [create(NO_HANDOFF), create(NO_HANDOFF)]
    const log = new AcquisitionLog()
    const first = await a.acquire('k')
    const claims = [
      ['0 first', b, 0],
      ['-5', a, -5],
      ['7 first', a, 7],
      ['0 second', a, 0],
      ['7 second', b, 7],
      ['1000000', a, 1_000_000],
    ] as const
    const done: Promise<unknown>[] = []
    for (const [i, [label, locksmith, priority]] of claims.entries()) {
      done.push(log.enter(label, locksmith.acquire('k', { priority })).then((lock) => lock.release()))
      await waitForWaiters(a, 'k', i + 1)
    }
    const { pending } = await a.query({ name: 'k' })
    expect(pending.map(({ priority }) => priority)).toEqual([1_000_000, 7, 7, 0, 0, -5])
    expect(pending.map(({ position }) => position)).toEqual([1, 2, 3, 4, 5, 6])
    await first.release()
    await Promise.all(done)
    expect(log.entries).toEqual(['1000000', '7 first', '7 second', '0 first', '0 second', '-5'])
  })
})
