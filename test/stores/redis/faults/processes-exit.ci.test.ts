import { expect, test } from 'vitest'
import { useObserver } from '../../../support/observer.js'
import { countConnections, enqueueInOrder, expectAcquiredAfterExpiry, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/**
 * P8: a process exits without releasing its locks. A held lock does not keep the process alive; a pending claim does, except against
 * `process.exit()`.
 */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

const cleanExit = { code: 0, signal: null }

/** Lets a worker run out of work, and resolves when it has exited on its own. */
async function drain(worker: LockWorker): Promise<void> {
  worker.disconnect()
  expect(await worker.process.exited).toEqual(cleanExit)
  expect(worker.process.output).toBe('')
}

/** Makes a waiting worker call `process.exit()`, and resolves when it has exited. */
async function exit(worker: LockWorker): Promise<void> {
  worker.exit()
  expect(await worker.process.exited).toEqual(cleanExit)
}

test('a holder exits: its lease expires, and the next waiter acquires the lock', async () => {
  const [first, second] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  // The lease must not expire before the other process is waiting and this one has exited.
  const { fencingToken } = await first.acquire({ name: 'n', options: { ttlMs: 3_000 } })
  const [next] = await enqueueInOrder(observer, 'n', [{ worker: second }])
  await drain(first)
  await expectAcquiredAfterExpiry(observer, { name: 'n', pid: first.process.pid, token: fencingToken }, next!)
})

test('a waiter exits: the other waiters keep their order', async () => {
  const workers = await spawnLockWorkers(redis, 5)
  const [holder, ...waiters] = workers as [LockWorker, ...LockWorker[]]
  await holder.acquire({ name: 'n', handle: 'h' })
  const locks = await enqueueInOrder(
    observer,
    'n',
    waiters.map((worker) => ({ worker, handle: 'h' })),
  )
  const [, second, , last] = waiters as [LockWorker, LockWorker, LockWorker, LockWorker]
  const before = await countConnections(redis)
  await exit(waiters[0]!)
  await exit(waiters[2]!)
  await until(async () => (await countConnections(redis)) === before - 2, {
    description: 'the connections of the exited waiters are closed',
  })
  await holder.release('h')
  expect(await observer.getHolderPids('n')).toEqual([second.process.pid])
  const { fencingToken } = await locks[1]!
  await second.release('h')
  expect(await observer.getHolderPids('n')).toEqual([last.process.pid])
  expect((await locks[3]!).fencingToken).toBeGreaterThan(fencingToken)
  await last.release('h')
  await redis.expectOnlyTokens()
})

test('a process exits while holding one lock and waiting for another: both become free', async () => {
  const [first, second] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  await first.acquire({ name: 'held', options: { ttlMs: 500 } })
  await second.acquire({ name: 'waited for', handle: 'w' })
  const waiting = await enqueueInOrder(observer, 'waited for', [{ worker: first }])
  await exit(first)
  await expect(waiting[0]).rejects.toThrow('exited (0)')
  await observer.waitUntilFree('held')
  await second.release('w')
  expect(await observer.getHolderPids('waited for')).toEqual([])
  // The next claims find both names free, and remove the stale records.
  for (const name of ['held', 'waited for']) {
    const { handle } = await second.acquire({ name })
    await second.release(handle)
  }
  await redis.expectOnlyTokens()
})

test('a process calls close() first: its locks are released immediately, and its waiters are dequeued', async () => {
  const [first, second, third] = (await spawnLockWorkers(redis, 3)) as [LockWorker, LockWorker, LockWorker]
  await first.acquire({ name: 'a', handle: 'a' })
  await second.acquire({ name: 'b', handle: 'b' })
  const [, next] = await enqueueInOrder(observer, 'b', [{ worker: first, handle: 'b' }, { worker: third }])
  const [waiting] = await enqueueInOrder(observer, 'a', [{ worker: third }])
  await first.close()
  expect(await observer.getHolderPids('a')).toEqual([third.process.pid])
  expect(await observer.waitForWaiters('b', 1)).toEqual([third.process.pid])
  await drain(first)
  await second.release('b')
  await Promise.all([waiting, next])
})
