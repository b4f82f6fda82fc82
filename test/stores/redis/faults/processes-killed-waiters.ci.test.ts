import { expect, test } from 'vitest'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { countConnections, enqueueInOrder, expectAcquiredAfterExpiry, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** P2: a queued waiter is killed. Its connections close, so the server knows immediately that its grant has no subscriber. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

/** Kills the processes and resolves once the server has closed their connections. */
async function killAll(workers: readonly LockWorker[]): Promise<void> {
  const before = await countConnections(redis)
  await Promise.all(workers.map((worker) => worker.process.kill()))
  await until(async () => (await countConnections(redis)) === before - workers.length, { description: 'their connections are closed' })
}

test('skips killed waiters within one release, and keeps the order of the others', async () => {
  const workers = await spawnLockWorkers(redis, 7)
  const [holder, ...waiters] = workers as [LockWorker, ...LockWorker[]]
  await holder.acquire({ name: 'n', handle: 'h' })
  const locks = await enqueueInOrder(
    observer,
    'n',
    waiters.map((worker) => ({ worker, handle: 'h' })),
  )
  // Two at the head of the queue, and one in its middle.
  const dead = [0, 1, 3]
  await killAll(dead.map((i) => waiters[i]!))
  let releasing = holder
  let lastToken = 0
  for (const [i, worker] of waiters.entries()) {
    if (dead.includes(i)) continue
    expect(await releasing.release('h')).toMatchObject({ released: true })
    expect(await observer.getHolderPids('n')).toEqual([worker.process.pid])
    const { fencingToken } = await locks[i]!
    expect(fencingToken).toBeGreaterThan(lastToken)
    lastToken = fencingToken
    releasing = worker
  }
  await releasing.release('h')
  await redis.expectOnlyTokens()
})

test('is not delayed by a killed waiter when the holder is also killed', async () => {
  const [holder, dead, nextWaiter] = (await spawnLockWorkers(redis, 3)) as [LockWorker, LockWorker, LockWorker]
  // The lease must last until both waiters have queued and the processes are killed.
  const options = { ttlMs: 3_000 }
  const { fencingToken } = await holder.acquire({ name: 'n', options })
  const [, lock] = await enqueueInOrder(observer, 'n', [
    { worker: dead, options },
    { worker: nextWaiter, options },
  ])
  await killAll([dead, holder])
  await expectAcquiredAfterExpiry(observer, { name: 'n', pid: holder.process.pid, token: fencingToken }, lock!)
})

test('skips each claim of a killed process when it reaches the head of the queue', async () => {
  const [holder, dead, alive] = (await spawnLockWorkers(redis, 3, NO_HANDOFF)) as [LockWorker, LockWorker, LockWorker]
  await holder.acquire({ name: 'n', handle: 'h' })
  const recipe = { kind: 'semaphore', limit: 2 } as const
  const locks = await enqueueInOrder(observer, 'n', [
    { worker: dead },
    { worker: dead, recipe },
    { worker: dead, recipe },
    { worker: alive, recipe },
    { worker: dead, recipe },
    { worker: alive, recipe },
  ])
  await killAll([dead])
  await holder.release('h')
  expect(await observer.getHolderPids('n')).toEqual([alive.process.pid, alive.process.pid])
  await Promise.all([locks[3], locks[5]])
})

test.each([
  { claim: 'a writer', recipe: { kind: 'write' }, others: { kind: 'read' } },
  { claim: 'a claim on many permits', recipe: { kind: 'semaphore', limit: 4, permits: 4 }, others: { kind: 'semaphore', limit: 4 } },
] as const)('$claim that was killed does not block claims that are compatible with the current holders', async ({ recipe, others }) => {
  const [holder, dead, behind, late] = (await spawnLockWorkers(redis, 4)) as [LockWorker, LockWorker, LockWorker, LockWorker]
  await holder.acquire({ name: 'n', recipe: others })
  const [, next] = await enqueueInOrder(observer, 'n', [
    { worker: dead, recipe },
    { worker: behind, recipe: others },
  ])
  expect(await late.tryAcquire({ name: 'n', recipe: others })).toBeNull()
  await killAll([dead])
  // The next request from any process advances the queue.
  const lock = await late.tryAcquire({ name: 'n', recipe: others })
  expect(lock?.fencingToken).toBeGreaterThan((await next!).fencingToken)
})

test('a killed waiter without channel permissions delays the queue by its lease, or by the claim window if that is shorter', async () => {
  // A process without channel permissions polls instead of subscribing.
  await redis.command('ACL', 'SETUSER', 'deaf', 'on', 'nopass', '~*', '+@all')
  const [[holder, nextWaiter], [dead]] = await Promise.all([
    spawnLockWorkers(redis, 2) as Promise<[LockWorker, LockWorker]>,
    spawnLockWorkers(redis, 1, { redis: { username: 'deaf', password: 'any' } }) as Promise<[LockWorker]>,
  ])
  await holder.acquire({ name: 'n', handle: 'h' })
  const options = { ttlMs: 2_000 }
  const [, lock] = await enqueueInOrder(observer, 'n', [
    { worker: dead, options },
    { worker: nextWaiter, options },
  ])
  await dead.process.kill()
  await holder.release('h')
  const { fencingToken = Number.NaN } = await observer.waitUntilHeldBy('n', dead.process.pid)
  await expectAcquiredAfterExpiry(observer, { name: 'n', pid: dead.process.pid, token: fencingToken }, lock!)
})
