import { expect, test } from 'vitest'
import { checkIntervals, type HoldRecord, readHoldRecords } from '../../../support/histories/history.js'
import { expectedServerWaiters } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import {
  createTempFile,
  enqueueInOrder,
  expectNoFailures,
  spawnLockWorkers,
  startCycles,
  useWorkerPool,
} from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Many processes share a semaphore with four permits, and no permit leaks when some of the processes are killed. */

const LIMIT = 4

const redis = useRedis()
const observer = useObserver(redis)
const getWorkers = useWorkerPool(redis, 6)

const permits = (count: number) => ({ kind: 'semaphore', limit: LIMIT, permits: count }) as const

/** Asserts that no permit has leaked by acquiring all of them at once, and that no state is left afterwards. */
async function expectAllPermits(worker: LockWorker): Promise<void> {
  const lock = await worker.acquire({ name: 'n', recipe: permits(LIMIT) })
  expect((await observer.query('n')).held).toMatchObject([{ permits: LIMIT, limit: LIMIT, pid: worker.process.pid }])
  await worker.release(lock.handle)
  await redis.expectOnlyTokens()
}

test('claims for one permit reach the limit of four holders and never exceed it', async () => {
  const workers = getWorkers(5)
  const historyFile = createTempFile('witness')
  const job = { names: ['n'], recipe: permits(1), claims: 2, cycles: 120, workMs: 2, witnessFile: historyFile }
  expectNoFailures(await startCycles(workers, () => job))
  expect(checkIntervals(readHoldRecords(historyFile), LIMIT)).toEqual({ entries: 5 * 120, maxPermitsInUse: LIMIT, violations: [] })
  await expectAllPermits(workers[0]!)
})

test('claims for one to three permits never exceed the limit of four, and none starves', async () => {
  const workers = getWorkers()
  const historyFile = createTempFile('witness')
  const job = { names: ['n'], claims: 2, cycles: 60, workMs: 1, witnessFile: historyFile }
  expectNoFailures(await startCycles(workers, (i) => ({ ...job, recipe: permits(1 + (i % 3)) })))
  expect(checkIntervals(readHoldRecords(historyFile), LIMIT)).toEqual({ entries: 6 * 60, maxPermitsInUse: LIMIT, violations: [] })
  await expectAllPermits(workers[0]!)
})

test('a claim for many permits is not overtaken by smaller claims that would fit', async () => {
  const [holder, largeWaiter, smallWaiter] = getWorkers(3) as [LockWorker, LockWorker, LockWorker]
  await holder.acquire({ name: 'n', recipe: permits(2), handle: 'a' })
  const [large, small] = await enqueueInOrder(observer, 'n', [
    { worker: largeWaiter, recipe: permits(3), handle: 'large' },
    { worker: smallWaiter, recipe: permits(1), handle: 'small' },
  ])
  expect(await smallWaiter.tryAcquire({ name: 'n', recipe: permits(1) })).toBeNull()
  await holder.release('a')
  const [{ fencingToken: first }, { fencingToken: second }] = await Promise.all([large!, small!])
  expect(second).toBeGreaterThan(first)
  await Promise.all([largeWaiter.release('large'), smallWaiter.release('small')])
  await expectAllPermits(holder)
})

test('killed holders keep their permits until their leases expire, and no longer', async () => {
  const [first, second] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  const [survivor, ...others] = getWorkers(4) as [LockWorker, ...LockWorker[]]
  const historyFile = createTempFile('witness')
  await survivor.acquire({ name: 'n', recipe: permits(1), handle: 'survivor' })
  const victims = [
    { worker: first, recipe: permits(2) },
    { worker: second, recipe: permits(1) },
  ]
  const job = { names: ['n'], witnessFile: historyFile }
  // The leases must last until the test has inspected them, even if the machine stalls for a while.
  const victimJob = { ...job, options: { ttlMs: 2_500 }, cycles: 1, workMs: 60_000 }
  for (const { worker, recipe } of victims) void startCycles([worker], () => ({ ...victimJob, recipe }))
  const held = await until(
    () => {
      const history = readHoldRecords(historyFile)
      return history.length === victims.length && history
    },
    { description: 'both victims hold permits' },
  )
  const reports = startCycles(others, (i) => ({ ...job, recipe: permits(1 + (i % 2)), claims: 2, cycles: 50, workMs: 1 }))
  await observer.waitForWaiters('n', expectedServerWaiters(others.length, 2))
  await Promise.all(victims.map(({ worker }) => worker.process.kill()))
  // A dead process counts as a holder until its lease expires on the server.
  const expiredAtNs = new Map<string, bigint>()
  for (const { worker } of victims) {
    const { holder } = held.find((record) => record.holder.startsWith(`${worker.process.pid}.`)) as HoldRecord
    expiredAtNs.set(holder, (await observer.getLeaseExpiry('n', worker.process.pid)).notBeforeNs)
  }
  // The other processes have three permits while the survivor holds one, and then all four.
  await until(() => readHoldRecords(historyFile).length > 20, { description: 'the other processes acquire and release' })
  expect(await survivor.release('survivor')).toMatchObject({ released: true })
  expectNoFailures(await reports)
  expect(checkIntervals(readHoldRecords(historyFile), LIMIT, expiredAtNs).violations).toEqual([])
  await expectAllPermits(others[0]!)
})

test('processes killed at arbitrary points leak no permits', async () => {
  const victims = await spawnLockWorkers(redis, 3)
  const others = getWorkers(3)
  const historyFile = createTempFile('witness')
  const job = { names: ['n'], claims: 4, witnessFile: historyFile }
  void startCycles(victims, (i) => ({ ...job, recipe: permits(1 + i), options: { ttlMs: 500 }, forMs: 60_000 }))
  const reports = startCycles(others, () => ({ ...job, recipe: permits(1), cycles: 200 }))
  // Kill each process at a different time, whatever state its claims are in: holding, queued, acquiring or releasing.
  for (const [i, worker] of victims.entries()) {
    const recordCount = readHoldRecords(historyFile).length
    await until(() => readHoldRecords(historyFile).length > recordCount + 40 * (i + 1), { description: 'the history has grown' })
    await worker.process.kill()
  }
  expectNoFailures(await reports)
  await expectAllPermits(others[0]!)
})
