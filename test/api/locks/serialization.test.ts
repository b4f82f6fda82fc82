import { describe, expect, onTestFinished, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../../src/index.js'
import { onLockEvent } from '../../../src/index.js'
import { collectEvents, waitUntilFree } from '../../support/locksmiths.js'
import { LEASE_MS, outlastLease, RENEWAL_DUE_MS, skipAhead } from '../../support/real-clocks.js'
import { describeEachStore } from '../../support/stores.js'
import { until } from '../../support/util/until.js'

/** `serialize()` detaches a lock: it then belongs to the process that restores the string. */

const SCOPE_EXITS: [string, (locksmith: Locksmith) => Promise<string>][] = [
  [
    'close()',
    async (locksmith) => {
      const serialized = (await locksmith.acquire('job')).serialize()
      await locksmith.close()
      return serialized
    },
  ],
  [
    'close() with drainMs',
    async (locksmith) => {
      const serialized = (await locksmith.acquire('job')).serialize()
      // A detached lock does not count as running work, so this does not wait.
      await locksmith.close({ drainMs: 3_600_000 })
      return serialized
    },
  ],
  ['the end of using()', (locksmith) => locksmith.using('job', (lock) => lock.serialize())],
  ['the end of a callback that throws', (locksmith) => serializeAndThrow((fail) => locksmith.using('job', fail))],
  ['the end of tryUsing()', async (locksmith) => (await locksmith.tryUsing('job', (lock) => lock.serialize())).value as string],
  ['the end of using() with several names', (locksmith) => locksmith.using(['job', 'another'], (lock) => lock.serialize())],
  ['the end of using() with a permit', (locksmith) => locksmith.semaphore('job', 1).using((lock) => lock.serialize())],
  ['the end of using() with a writer', (locksmith) => locksmith.readWriteLock('job').write.using((lock) => lock.serialize())],
  [
    'the end of nested using() calls',
    (locksmith) =>
      locksmith.using('job', { reentrant: true }, () => locksmith.using('job', { reentrant: true }, (lock) => lock.serialize())),
  ],
  [
    '`await using`',
    async (locksmith) => {
      const lock = await locksmith.acquire('job')
      const serialized = lock.serialize()
      await lock[Symbol.asyncDispose]()
      return serialized
    },
  ],
]

async function serializeAndThrow(run: (fail: (lock: HeldLock) => never) => Promise<unknown>): Promise<string> {
  let serialized = ''
  const error = new Error('what came after it failed')
  const fail = (lock: HeldLock) => {
    serialized = lock.serialize()
    throw error
  }
  expect(await run(fail).catch((reason) => reason)).toBe(error)
  expect(error).not.toHaveProperty('releaseError')
  return serialized
}

describeEachStore((store) => {
  const { create } = store

  test('a restored lock notices a forced release long before its next renewal', async () => {
    const lock = await create().restore((await create().acquire('job', { ttlMs: 3_600_000 })).serialize())
    await create().forceRelease('job')
    await skipAhead(2_000)
    await until(() => lock.signal.aborted)
    expect(lock.state).toBe('lost')
  })

  test('a failed restore() of several names lets the others expire', async () => {
    const [producer, worker] = [create(), create()]
    const serialized = (await producer.acquire(['a', 'b', 'c'])).serialize()
    await producer.forceRelease('b')
    await expect(worker.restore(serialized)).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'b' })
    expect((await worker.query()).held.map(({ expiresInMs }) => Number(expiresInMs) < 40_000)).toEqual([true, true])
  })

  describe('a lock that one locksmith has restored twice', () => {
    async function restoreTwice() {
      const [worker, serialized] = [create(), (await create().acquire('job')).serialize()]
      const earlier = await worker.restore(serialized)
      return { worker, earlier, signal: earlier.signal, later: await worker.restore(serialized) }
    }

    test('publishes no loss at its release, which ends the other handle', async () => {
      const { earlier, signal, later } = await restoreTwice()
      const losses = await collectEvents('halocksmith:lost', async () => {
        expect([await later.release(), await earlier.release()]).toEqual([{ released: true }, { released: false, reason: 'lost' }])
      })
      expect([losses, signal.aborted, later.signal.aborted]).toEqual([[], true, false])
    })

    test('stays held after it was passed on, whatever becomes of the other handle', async () => {
      const { worker, earlier, signal, later } = await restoreTwice()
      const serialized = later.serialize()
      expect([signal.aborted, later.state]).toEqual([true, 'held'])
      await expect(earlier[Symbol.asyncDispose]()).rejects.toMatchObject({ code: 'LOCK_LOST' })
      await worker.close()
      expect(await (await create().restore(serialized)).release()).toEqual({ released: true })
    })

    test('stays with the later handle if the earlier one passes it on, and outlasts close()', async () => {
      const { worker, earlier, later } = await restoreTwice()
      const serialized = earlier.serialize()
      await earlier[Symbol.asyncDispose]()
      await later.extend()
      await worker.close()
      expect(await (await create().restore(serialized)).release()).toEqual({ released: true })
    })

    test('can be passed on by both handles', async () => {
      const { earlier, later } = await restoreTwice()
      expect(later.serialize()).toBe(earlier.serialize())
    })

    test.each([0, 1])('publishes a real loss for each handle, except %i that has passed it on', async (passedOnCount) => {
      const { earlier, signal, later } = await restoreTwice()
      if (passedOnCount > 0) earlier.serialize()
      const losses = await collectEvents('halocksmith:lost', async () => {
        await create().forceRelease('job')
        await expect(later.extend()).rejects.toMatchObject({ code: 'LOCK_LOST' })
      })
      expect([losses.length, signal.aborted]).toEqual([2 - passedOnCount, true])
    })
  })

  test.each(SCOPE_EXITS)('%s keeps a serialized lock held for restore()', async (_, serializeAndExit) => {
    const [locksmith, worker, other] = [create(), create(), create()]
    const serialized = await serializeAndExit(locksmith)
    expect(await other.tryAcquire('job')).toBeNull()
    const lock = await worker.restore(serialized)
    expect(lock.state).toBe('held')
    expect(await other.tryAcquire('job')).toBeNull()
    expect(await lock.release()).toEqual({ released: true })
    await waitUntilFree(other, 'job')
  })

  test.each([
    ['once', (locksmith: Locksmith, fn: (lock: HeldLock) => void) => locksmith.once('job', fn)],
    ['tryOnce', (locksmith: Locksmith, fn: (lock: HeldLock) => void) => locksmith.tryOnce('job', fn)],
    ['lead', (locksmith: Locksmith, fn: (lock: HeldLock) => void) => locksmith.lead('job', fn)],
  ])('%s releases a serialized lock, because the end of its callback means that the work is done', async (_, run) => {
    const [locksmith, other] = [create(), create()]
    await run(locksmith, (lock) => void lock.serialize())
    expect(await other.tryAcquire('job')).not.toBeNull()
  })

  describe('after serialize()', () => {
    test('a full lease remains for restore(), even if the lock was waited for', async () => {
      const [locksmith, other] = [create(), create()]
      const first = await other.acquire('job')
      const waiting = locksmith.acquire('job', { ttlMs: 60_000 })
      await until(async () => (await other.query({ name: 'job' })).pending.length === 1)
      await first.release()
      ;(await waiting).serialize()
      // A lock that was waited for has a five-second lease until it is renewed.
      await until(async () => ((await other.query({ name: 'job' })).held[0]?.expiresInMs ?? 0) > 50_000)
    })

    test('the original process stops renewing, and the signal aborts at its local deadline', async () => {
      const locksmith = create()
      const dropped = await collectEvents('halocksmith:dropped', async () => {
        const lost = await collectEvents('halocksmith:lost', async () => {
          const lock = await locksmith.acquire('job', { ttlMs: LEASE_MS })
          const aborted = new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
          await new Promise((resolve) => {
            onTestFinished(onLockEvent('halocksmith:renewed', resolve))
            lock.serialize()
          })
          const renewals = await collectEvents('halocksmith:renewed', async () => {
            for (let elapsedMs = 0; elapsedMs <= LEASE_MS; elapsedMs += RENEWAL_DUE_MS) {
              await skipAhead(RENEWAL_DUE_MS)
              await locksmith.query({ name: 'job' })
            }
          })
          expect(renewals).toEqual([])
          await aborted
          expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', message: expect.stringContaining('transferred by serialize()') })
          expect(() => lock.assertHeld()).toThrow('transferred by serialize()')
        })
        expect(lost).toEqual([])
      })
      expect(dropped).toMatchObject([{ name: 'job' }])
    })

    test('release() still releases the lock, even after the original lease would have expired', async () => {
      const [locksmith, worker, other] = [create(), create(), create()]
      const lock = await locksmith.acquire('job', { ttlMs: LEASE_MS })
      const restored = await worker.restore(lock.serialize())
      await outlastLease(restored)
      expect(lock.state).toBe('lost')
      expect(await other.tryAcquire('job')).toBeNull()
      expect(await lock.release()).toEqual({ released: true })
      await until(() => restored.state === 'lost')
      expect(await other.tryAcquire('job')).not.toBeNull()
    })

    test('the same locksmith can restore the lock, and then releases it on close()', async () => {
      const [locksmith, other] = [create(), create()]
      const lock = await locksmith.acquire('job', { ttlMs: LEASE_MS })
      const restored = await locksmith.restore(lock.serialize())
      await outlastLease(restored)
      expect(lock.state).toBe('lost')
      expect(restored.state).toBe('held')
      expect(await other.tryAcquire('job')).toBeNull()
      await locksmith.close()
      expect(await other.tryAcquire('job')).not.toBeNull()
    })
  })

  describe('a restored lock keeps its mode', () => {
    test('a semaphore permit cannot be downgraded, also after a second transfer', async () => {
      const permit = await create().semaphore('exports', 3).acquire({ permits: 2 })
      const restored = await create().restore((await create().restore(permit.serialize())).serialize())
      await expect(restored.downgrade()).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'downgrade' })
      expect((await create().query({ name: 'exports' })).held).toMatchObject([{ permits: 2, limit: 3 }])
      expect(await restored.release()).toEqual({ released: true })
    })

    test('a write lock can be downgraded, and is then serialized as a read lock', async () => {
      const restored = await create().restore((await create().acquire('config')).serialize())
      await restored.downgrade()
      expect((await create().query({ name: 'config' })).held).toMatchObject([{ mode: 'shared' }])
      expect(JSON.parse(restored.serialize()).locks).toMatchObject([{ shared: { permits: 1, limit: 0 } }])
      await restored.release()
    })
  })
})
