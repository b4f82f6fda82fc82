import { expect, test } from 'vitest'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/** P4: a holder is paused (SIGSTOP) until its lease has expired, and then resumes. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

const TTL_MS = 2_000
const RESOURCE = 'resource'

/** Acquires the lock in `worker`, either directly or as a grant pushed when `other` releases. */
async function acquireIn(how: string, worker: LockWorker, other: LockWorker): Promise<number> {
  const request = { handle: 'mine', options: { ttlMs: TTL_MS } }
  if (how === 'direct') return (await worker.acquire({ name: 'n', ...request })).fencingToken
  await other.acquire({ name: 'n', handle: 'first' })
  const [lock] = await enqueueInOrder(observer, 'n', [{ worker, ...request }])
  await other.release('first')
  return (await lock!).fencingToken
}

test.each(['direct', 'pushed'])('a paused holder detects the loss of a %s grant before it can act', async (how) => {
  const [holder, contender] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const token = await acquireIn(how, holder, contender)
  await holder.startSampling('mine')
  expect(await holder.fencedWrite('mine', redis.port, RESOURCE, 'before')).toBe(true)

  await holder.process.pause()
  const other = await contender.acquire({ name: 'n', handle: 'theirs' })
  expect(other.fencingToken).toBeGreaterThan(token)
  expect(await contender.fencedWrite('theirs', redis.port, RESOURCE, 'theirs')).toBe(true)
  // These are the first requests that the holder handles when it resumes.
  const status = holder.getState('mine')
  const written = holder.fencedWrite('mine', redis.port, RESOURCE, 'after')
  const released = holder.release('mine')
  holder.process.resume()

  expect(await status).toMatchObject({ state: 'lost', held: false, aborted: true, remainingMs: 0, error: { code: 'LOCK_LOST' } })
  expect(await written).toBe(false)
  expect(await released).toMatchObject({ released: false, reason: 'lost' })
  expect((await holder.waitForLoss('mine')).error).toMatchObject({ code: 'LOCK_LOST' })
  // No sample taken after the other process acquired the lock shows the lock as held.
  const samples = await holder.stopSampling('mine')
  expect(samples.some(({ held }) => held)).toBe(true)
  expect(samples.filter(({ held, aborted, atNs }) => (held || !aborted) && atNs >= other.atNs)).toEqual([])

  // The new holder is unaffected.
  expect(await contender.getState('theirs')).toMatchObject({ state: 'held', held: true })
  expect(await redis.command('HGET', RESOURCE, 'value')).toBe('theirs')
  expect(await contender.release('theirs')).toMatchObject({ released: true })
  await redis.expectOnlyTokens('__halocksmith:')
})

test('aborts the signal without an explicit check of the lock', async () => {
  const [holder, contender] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  await acquireIn('direct', holder, contender)
  await holder.process.pause()
  const other = await contender.acquire({ name: 'n' })
  holder.process.resume()
  const { error, atNs } = await holder.waitForLoss('mine')
  expect(error).toMatchObject({ name: 'LockLostError', code: 'LOCK_LOST' })
  expect(atNs).toBeGreaterThan(other.atNs)
})

test('loses the lock even without contention, and can acquire it again', async () => {
  const [holder, contender] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const token = await acquireIn('direct', holder, contender)
  await holder.process.pause()
  await observer.waitUntilFree('n')
  const status = holder.getState('mine')
  holder.process.resume()
  expect(await status).toMatchObject({ state: 'lost', held: false, aborted: true })
  expect(await holder.release('mine')).toMatchObject({ released: false, reason: 'lost' })
  const reacquired = await holder.acquire({ name: 'n' })
  expect(reacquired.fencingToken).toBeGreaterThan(token)
})

test('keeps the lock after a pause that is shorter than the lease', async () => {
  const [holder, contender] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const lock = await holder.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 4_000 } })
  const [next] = await enqueueInOrder(observer, 'n', [{ worker: contender }])
  await holder.process.pause()
  // The holder has missed at least its first renewal.
  await observer.waitUntilExpiringWithin('n', holder.process.pid, 2_500)
  holder.process.resume()
  await observer.waitUntilRenewed('n', holder.process.pid, 3_000)
  expect(await holder.getState('mine')).toMatchObject({ state: 'held', held: true, aborted: false })
  expect(await holder.release('mine')).toMatchObject({ released: true })
  expect((await next!).fencingToken).toBeGreaterThan(lock.fencingToken)
})
