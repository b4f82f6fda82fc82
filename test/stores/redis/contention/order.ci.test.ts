import { expect, test } from 'vitest'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder, useWorkerPool } from '../../../support/processes/contention.js'
import type { LockWorker, RemoteLock } from '../../../support/processes/lock-worker.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Claims of different processes are granted by priority, and then in the order in which they were queued. */

const redis = useRedis()
const observer = useObserver(redis)
const getWorkers = useWorkerPool(redis, 4, NO_HANDOFF)

interface QueuedClaim {
  worker: LockWorker
  handle: string
  options: { priority?: number }
}

/** Queues the claims behind a holder, lets each acquire and release, and returns their handles in grant order. */
async function getGrantOrder(holder: LockWorker, claims: readonly QueuedClaim[]): Promise<string[]> {
  await holder.acquire({ name: 'n', handle: 'first' })
  const locks = await enqueueInOrder(observer, 'n', claims)
  const grants = locks.map(async (promise, i) => {
    const { fencingToken, atNs, handle } = await promise
    await claims[i]!.worker.release(handle)
    return { fencingToken, atNs, handle }
  })
  await holder.release('first')
  const granted = (await Promise.all(grants)).sort((a, b) => a.fencingToken - b.fencingToken)
  // The processes also acquired the lock in token order.
  expect(granted.map(({ atNs }) => atNs)).toEqual(granted.map(({ atNs }) => atNs).sort((a, b) => Number(a - b)))
  await redis.expectOnlyTokens()
  return granted.map(({ handle }) => handle)
}

test('grants claims in arrival order across processes', async () => {
  const workers = getWorkers()
  const claims = Array.from({ length: 24 }, (_, i) => ({ worker: workers[(i * 7) % 4]!, handle: `claim ${i}`, options: {} }))
  expect(await getGrantOrder(workers[0]!, claims)).toEqual(claims.map(({ handle }) => handle))
})

test('grants higher priorities first, and equal priorities in arrival order', async () => {
  const workers = getWorkers()
  const priorities = [0, 5, -3, 0, 10, 5, -3, 1_000_000, 0, -1_000_000, 10, 0]
  const claims = priorities.map((priority, i) => ({
    worker: workers[i % 4]!,
    handle: `claim ${i}`,
    options: priority === 0 ? {} : { priority },
  }))
  const expected = [...claims].sort((a, b) => (b.options.priority ?? 0) - (a.options.priority ?? 0))
  expect(await getGrantOrder(workers[0]!, claims)).toEqual(expected.map(({ handle }) => handle))
})

test('claims that arrive during a release do not overtake the next waiter', async () => {
  const [holder, waiter, latecomer] = getWorkers(3) as [LockWorker, LockWorker, LockWorker]
  for (let round = 0; round < 30; round++) {
    const first = await holder.acquire({ name: 'n' })
    const [waiting] = await enqueueInOrder(observer, 'n', [{ worker: waiter }])
    // Concurrently: the release, a single attempt, and a waiting claim.
    const [, single, late, next] = await Promise.all([
      holder.release(first.handle),
      releaseImmediately(latecomer, latecomer.tryAcquire({ name: 'n' })),
      releaseImmediately(latecomer, latecomer.acquire({ name: 'n' })),
      releaseImmediately(waiter, waiting!),
    ])
    expect(next.fencingToken).toBeGreaterThan(first.fencingToken)
    expect(late.fencingToken).toBeGreaterThan(next.fencingToken)
    if (single) expect(single.fencingToken).toBeGreaterThan(next.fencingToken)
  }
})

async function releaseImmediately<T extends RemoteLock | null>(worker: LockWorker, promise: Promise<T>): Promise<T> {
  const lock = await promise
  if (lock) await worker.release(lock.handle)
  return lock
}
