/** Tests every locksmith feature between two processes that share only their store. */

import { beforeEach, expect, test } from 'vitest'
import halocksmith, { type LockFunction, type Locksmith, type Release } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { SectionWorker } from '../../support/processes/section-worker.js'
import { describeEachStore } from '../../support/stores.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** The lease for stores that detect a dead process only by lease expiry. */
const TTL_MS = 2_000

describeEachStore(
  (store) => {
    const detectsProcessExit = store.scope === 'machine'
    const spawnWorker = useWorkers('file')
    let locksmith: Locksmith
    let other: LockWorker
    // Not in beforeAll, which would also run when the store is unavailable and all tests are skipped.
    beforeEach(async () => {
      locksmith = store.create()
      other ??= await spawnLockWorker({ locksmith: { url: store.url } })
    })

    test('passes a mutex between processes with an increasing fencing token', async () => {
      await stopPolling(other)
      const lock = await locksmith.acquire('m')
      expect(await other.tryAcquire({ name: 'm' })).toBeNull()
      const waiting = other.acquire({ name: 'm', handle: 'mine' })
      await waitForWaiters(locksmith, 'm')
      const [next] = await settles(Promise.all([waiting, lock.release()]))
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken)
      const reacquiring = locksmith.acquire('m')
      await waitForWaiters(locksmith, 'm')
      await settles(Promise.all([reacquiring, other.release('mine')]))
    })

    test('shares the permits of a semaphore between processes', async () => {
      await stopPolling(other)
      const recipe = { kind: 'semaphore', limit: 3 } as const
      await other.acquire({ name: 's', recipe })
      const lock = await locksmith.semaphore('s', 3).acquire({ permits: 2 })
      expect(await other.tryAcquire({ name: 's', recipe })).toBeNull()
      const waiting = other.acquire({ name: 's', recipe })
      await waitForWaiters(locksmith, 's')
      await settles(Promise.all([waiting, lock.release()]))
    })

    test('allows concurrent readers and an exclusive writer', async () => {
      await other.acquire({ name: 'rw', handle: 'reads', recipe: { kind: 'read' } })
      const { read, write } = locksmith.readWriteLock('rw')
      const reader = await read.acquire()
      expect(await write.tryAcquire()).toBeNull()
      await reader.release()
      const writing = write.acquire()
      await waitForWaiters(locksmith, 'rw')
      await other.release('reads')
      await writing
      expect(await other.tryAcquire({ name: 'rw', recipe: { kind: 'read' } })).toBeNull()
    })

    test('acquires multiple names atomically', async () => {
      await other.acquire({ name: ['a', 'b'], handle: 'both' })
      expect(await locksmith.tryAcquire(['b', 'c'])).toBeNull()
      expect(await locksmith.tryAcquire('c')).not.toBeNull()
      const waiting = locksmith.acquire(['b', 'a'])
      await waitForWaiters(locksmith, 'a')
      await other.release('both')
      const { names, fencingToken } = await waiting
      expect(names).toEqual(['a', 'b'])
      for (const name of names) expect((await locksmith.query({ name })).held).toMatchObject([{ fencingToken }])
    })

    test('query() lists holders and waiters from all processes', async () => {
      const name = "it's 100 % odd \\ \u0000 \u{1f512}"
      await other.acquire({ name, handle: 'odd', options: { metadata: { job: 'one' } } })
      const waiting = locksmith.acquire(name)
      await waitForWaiters(locksmith, name)
      const { held, pending } = await locksmith.query({ name })
      expect(held).toEqual([expect.objectContaining({ name, pid: other.process.pid, metadata: { job: 'one' } })])
      expect(pending).toEqual([expect.objectContaining({ name, pid: process.pid })])
      await other.release('odd')
      await waiting
    })

    test("forceRelease() releases another process's lock and aborts its signal", async () => {
      await other.acquire({ name: 'taken', handle: 'taken' })
      expect(await locksmith.forceRelease('taken')).toBe(1)
      expect((await other.waitForLoss('taken')).error.code).toBe('LOCK_LOST')
      expect(await locksmith.tryAcquire('taken')).not.toBeNull()
    })

    test('the v2 API uses the store and excludes other locksmiths', async () => {
      const lock: LockFunction = halocksmith({ url: store.url, retries: 0 })
      try {
        const [error, release] = await new Promise<[Error | null, Release]>((resolve) => lock('v2', (...args) => resolve(args as never)))
        expect(error).toBeNull()
        expect(await other.tryAcquire({ name: 'v2' })).toBeNull()
        await release()
        expect(await other.tryAcquire({ name: 'v2' })).not.toBeNull()
      } finally {
        await lock.close()
      }
    })

    test('once() runs in only one process, and lead() in one process at a time', async () => {
      const ttlMs = detectsProcessExit ? 600_000 : TTL_MS
      const sectionWorker = new SectionWorker(spawnWorker('section-worker.mjs', { locksmith: { url: store.url, ttlMs } }))
      await sectionWorker.process.next('ready')
      let finish: ((result: string) => void) | undefined
      const running = locksmith.once('result', () => new Promise<string>((resolve) => (finish = resolve)))
      const finishRun = await until(() => finish, { description: 'the callback runs' })
      const remoteCall = sectionWorker.call({ method: 'once', name: 'result' })
      await waitForWaiters(locksmith, 'result')
      finishRun('first result')
      expect(await running).toBe('first result')
      expect((await remoteCall.settled).answers).toEqual([{ value: 'first result', times: 1 }])

      await sectionWorker.call({ method: 'lead', name: 'leader' }).waitForStart()
      if (detectsProcessExit) await stopPolling()
      const leading = locksmith.lead('leader', () => {})
      await waitForWaiters(locksmith, 'leader')
      await settles(Promise.all([leading, sectionWorker.process.kill()]))
    })
  },
  ['machine', 'network'],
)
