import { expect, test } from 'vitest'
import { NO_HANDOFF } from '../../../support/mode.mjs'
import { useObserver } from '../../../support/observer.js'
import { enqueueInOrder, expectAcquiredAfterExpiry, spawnLockWorkers } from '../../../support/processes/contention.js'
import type { LockWorker, RemoteLock } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/** P1: a holder is killed. The next waiter acquires the lock when the lease expires on the server: not before, and at most 250 ms later. */

/**
 * The cases run concurrently on separate names. The leases are long enough for the holder to survive a stall until the waiters have queued.
 */
const CASES = [
  { how: 'direct', ttlMs: 2_500 },
  { how: 'direct', ttlMs: 3_000 },
  { how: 'pushed', ttlMs: 2_500 },
  { how: 'pushed', ttlMs: 3_000 },
] as const

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

type Case = (typeof CASES)[number]
const getLockName = ({ how, ttlMs }: Case) => `${how} ${ttlMs}`

/** Acquires the lock in `worker`, either directly or as a grant pushed when `other` releases. */
async function acquireIn(testCase: Case, worker: LockWorker, other: LockWorker): Promise<RemoteLock> {
  const name = getLockName(testCase)
  const options = { ttlMs: testCase.ttlMs }
  if (testCase.how === 'direct') return worker.acquire({ name, options })
  const first = await other.acquire({ name })
  const [lock] = await enqueueInOrder(observer, name, [{ worker, options }])
  await other.release(first.handle)
  return lock!
}

/** Kills the holder, asserts that `next` acquires the lock in time, and returns that lock. */
async function killAndExpectTakeover(name: string, holder: LockWorker, token: number, next: Promise<RemoteLock>): Promise<RemoteLock> {
  await holder.process.kill()
  return expectAcquiredAfterExpiry(observer, { name, pid: holder.process.pid, token }, next)
}

test('grants the lock to waiters from several processes in order', async () => {
  const [waiterA, waiterB, ...holders] = (await spawnLockWorkers(redis, 2 + CASES.length, NO_HANDOFF)) as [
    LockWorker,
    LockWorker,
    ...LockWorker[],
  ]
  const run = async (testCase: Case, holder: LockWorker) => {
    const name = getLockName(testCase)
    const { fencingToken } = await acquireIn(testCase, holder, waiterA)
    const waiters = [waiterA, waiterB, waiterA, waiterB].map((worker, i) => ({
      worker,
      handle: `${name} ${i}`,
      options: { ttlMs: testCase.ttlMs },
    }))
    const locks = await enqueueInOrder(observer, name, waiters)
    let last = await killAndExpectTakeover(name, holder, fencingToken, locks[0]!)
    for (const [i, lock] of locks.entries()) {
      if (i > 0) {
        expect((await lock).fencingToken).toBeGreaterThan(last.fencingToken)
        expect((await lock).atNs).toBeGreaterThan(last.atNs)
      }
      last = await lock
      await waiters[i]!.worker.release(last.handle)
    }
  }
  await Promise.all(CASES.map((testCase, i) => run(testCase, holders[i]!)))
  await redis.expectOnlyTokens()
})

test('grants the lock just as soon to a waiter that requests a longer lease', async () => {
  const [waiter, ...holders] = (await spawnLockWorkers(redis, 1 + CASES.length)) as [LockWorker, ...LockWorker[]]
  const run = async (testCase: Case, holder: LockWorker) => {
    const { fencingToken } = await acquireIn(testCase, holder, waiter)
    const [lock] = await enqueueInOrder(observer, getLockName(testCase), [{ worker: waiter, options: { ttlMs: 30_000 } }])
    await killAndExpectTakeover(getLockName(testCase), holder, fencingToken, lock!)
  }
  await Promise.all(CASES.map((testCase, i) => run(testCase, holders[i]!)))
})

test('grants the lock to the next waiter each time a holder is killed', async () => {
  const workers = await spawnLockWorkers(redis, 5)
  const waiters = workers.slice(1).map((worker, i) => ({ worker, options: { ttlMs: [2_000, 2_500, 2_000, 2_000][i]! } }))
  // The lease must last until the other workers have queued.
  let { fencingToken } = await workers[0]!.acquire({ name: 'n', options: { ttlMs: 2_500 } })
  const locks = await enqueueInOrder(observer, 'n', waiters)
  for (const [i, lock] of locks.entries()) ({ fencingToken } = await killAndExpectTakeover('n', workers[i]!, fencingToken, lock))
})

test('grants the lock in time when a holder with a short lease is killed ahead of a waiter with a long lease', async () => {
  const [first, short, long] = (await spawnLockWorkers(redis, 3)) as [LockWorker, LockWorker, LockWorker]
  const { handle } = await first.acquire({ name: 'n' })
  // The short lease expires before the other waiter's next poll.
  const [shortLock, longLock] = await enqueueInOrder(observer, 'n', [{ worker: short, options: { ttlMs: 1_000 } }, { worker: long }])
  await first.release(handle)
  const { fencingToken } = await shortLock!
  await killAndExpectTakeover('n', short, fencingToken, longLock!)
})
