import { expect, test } from 'vitest'
import { stepClockBack } from '../../../support/faults/stepped-clock.js'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder, spawnLockWorkers, useWorkerPool } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Fencing tokens across processes, and transferring a lock from one process to another. */

const redis = useRedis()
const observer = useObserver(redis)
const getWorkers = useWorkerPool(redis, 3)

test('the tokens of a name increase across processes and lock modes', async () => {
  const workers = getWorkers()
  const recipes = [undefined, { kind: 'read' }, { kind: 'semaphore', limit: 5, permits: 2 }, { kind: 'write' }] as const
  const tokens: number[] = []
  for (let i = 0; i < 120; i++) {
    const worker = workers[i % 3]!
    const { handle, fencingToken } = await worker.acquire({ name: 'n', recipe: recipes[i % 4] })
    tokens.push(fencingToken)
    await worker.release(handle)
  }
  expect(tokens.every((token, i) => i === 0 || token > tokens[i - 1]!)).toBe(true)
  expect(tokens.every(Number.isSafeInteger)).toBe(true)
})

test('a fencing token rejects the writes of all earlier holders', async () => {
  const workers = getWorkers()
  const write = (worker: LockWorker) => worker.fencedWrite('mine', redis.port, 'resource', `${worker.process.pid}`)
  for (const [i, worker] of workers.entries()) {
    await worker.acquire({ name: 'n', handle: 'mine' })
    expect(await write(worker)).toBe(true)
    await worker.release('mine')
    for (const earlier of workers.slice(0, i)) expect(await write(earlier)).toBe(false)
  }
  expect(await redis.command('HGET', 'resource', 'value')).toBe(`${workers[2]!.process.pid}`)
})

test('a transferred lock stays held when the original process is killed', async () => {
  const [sender] = (await spawnLockWorkers(redis, 1)) as [LockWorker]
  const [receiver, other] = getWorkers(2) as [LockWorker, LockWorker]
  const { fencingToken } = await sender.acquire({ name: 'n', handle: 'mine', options: { ttlMs: 4_500 } })
  const [next] = await enqueueInOrder(observer, 'n', [{ worker: other }])
  const restored = await receiver.restore(await sender.serialize('mine'), 'theirs')
  expect(restored).toMatchObject({ name: 'n', names: ['n'], fencingToken, state: 'held' })
  await receiver.startSampling('theirs')
  await sender.process.kill()
  const { notAfterNs } = await observer.getLeaseExpiry('n', sender.process.pid)
  const isRenewed = async () => (await observer.getLeaseExpiry('n', sender.process.pid)).notBeforeNs > notAfterNs
  await until(isRenewed, { description: 'the lease extends beyond the original process’s last renewal' })
  const samples = await receiver.stopSampling('theirs')
  expect(samples.filter(({ held, aborted }) => !held || aborted)).toEqual([])
  expect((await observer.query('n')).held).toMatchObject([{ fencingToken }])
  const releasedAtNs = process.hrtime.bigint()
  expect(await receiver.release('theirs')).toMatchObject({ released: true })
  const { fencingToken: nextToken, atNs } = await next!
  expect(nextToken).toBeGreaterThan(fencingToken)
  expect(atNs).toBeGreaterThan(releasedAtNs)
})

test('the original process reports the lock as lost after the new process releases it', async () => {
  const [sender, receiver] = getWorkers(2) as [LockWorker, LockWorker]
  await sender.acquire({ name: 'n', handle: 'handed over' })
  await receiver.restore(await sender.serialize('handed over'), 'theirs')
  expect(await receiver.release('theirs')).toMatchObject({ released: true })
  expect(await sender.release('handed over')).toMatchObject({ released: false, reason: 'lost' })
  expect((await sender.waitForLoss('handed over')).error).toMatchObject({ code: 'LOCK_LOST' })
  await redis.expectOnlyTokens()
})

test('a multi-name lock is transferred as a whole', async () => {
  const [sender, receiver, other] = getWorkers() as [LockWorker, LockWorker, LockWorker]
  const { fencingToken, names } = await sender.acquire({ name: ['b', 'a'], handle: 'mine' })
  const restored = await receiver.restore(await sender.serialize('mine'), 'theirs')
  expect(restored).toMatchObject({ fencingToken, names })
  expect(await other.tryAcquire({ name: 'a' })).toBeNull()
  expect(await other.tryAcquire({ name: 'b' })).toBeNull()
  expect(await receiver.release('theirs')).toMatchObject({ released: true })
  expect(await other.tryAcquire({ name: ['a', 'b'] })).not.toBeNull()
})

test('restore() rejects a lock that has expired or was released', async () => {
  const [sender] = (await spawnLockWorkers(redis, 1)) as [LockWorker]
  const [receiver, other] = getWorkers(2) as [LockWorker, LockWorker]
  await sender.acquire({ name: 'released', handle: 'released' })
  await sender.acquire({ name: 'ended', handle: 'ended' })
  const [expired, released] = await Promise.all([sender.serialize('ended'), sender.serialize('released')])
  await sender.release('released')
  await sender.process.kill()
  await stepClockBack(redis, '__halocksmith:{ended}', -60_000)
  await observer.waitUntilFree('ended')
  for (const serialized of [expired, released]) {
    await expect(receiver.restore(serialized)).rejects.toMatchObject({ name: 'LockLostError', code: 'LOCK_LOST' })
  }
  // restore() does not take the lock from a later holder either.
  const { fencingToken } = await other.acquire({ name: 'ended', handle: 'theirs' })
  await expect(receiver.restore(expired)).rejects.toMatchObject({ code: 'LOCK_LOST' })
  expect((await observer.query('ended')).held).toMatchObject([{ pid: other.process.pid, fencingToken }])
})
