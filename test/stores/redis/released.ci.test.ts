import { beforeEach, describe, expect, test } from 'vitest'
import { checkIntervals, readHoldRecords } from '../../support/histories/history.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { testContention, testHandoff, testSharedFeatures, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { createTempFile, expectNoFailures, startCycles } from '../../support/processes/contention.js'
import { type LockWorker, type RemoteLock, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** A rolling deploy: processes of 3.5.3 and of the current build share locks. */

const redis = useRedis()
const observer = useObserver(redis)
const makeLocksmith = useLocksmiths(redis)
useWorkers('file')

const waitForAbort = (signal: AbortSignal) =>
  new Promise<void>((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', () => resolve(), { once: true })))

const sides = useMixedFleet(V3_5_3, redis)
let released: LockWorker
beforeEach(() => {
  released = sides().older.worker
})
testHandoff(sides, observer)
testSharedFeatures(sides, observer)
testContention(sides, observer, () => redis.expectOnlyTokens())

describe('plain requests of the older version, beside other features', () => {
  test('once: the older version waits in the same queue, is woken, and sees holders and waiters', async () => {
    const [locksmith, other] = [makeLocksmith({ name: 'one' }), makeLocksmith()]
    await stopPolling(released)
    for (let round = 0; round < 2; round++) {
      const name = `once${round}`
      const olderLock = await released.acquire({ name })
      let finish = () => {}
      const running = locksmith.once(name, { keepMs: 60_000 }, () => new Promise<string>((resolve) => (finish = () => resolve('result'))))
      await observer.waitForWaiters(name, 1)
      await released.release(olderLock.handle)
      await until(async () => (await locksmith.query({ name })).held.length === 1)
      // The older process queues ahead of a caller that wants the result in one round, and behind it in the other.
      const others = [() => released.acquire({ name }), () => other.once(name, { metadata: { job: '7' } }, () => 'never')]
      if (round % 2 === 1) others.reverse()
      const waiting: Promise<unknown>[] = []
      for (const [i, claim] of others.entries()) {
        waiting.push(claim())
        await observer.waitForWaiters(name, i + 1)
      }
      const { held, pending } = await released.query({ name })
      expect(held).toMatchObject([{ name, label: 'one', mode: 'exclusive', pid: process.pid }])
      expect(pending.map(({ pid }) => pid).sort()).toEqual([released.process.pid, process.pid].sort())
      finish()
      expect(await running).toBe('result')
      const results = await settles(Promise.all(waiting))
      const lock = results[round % 2] as RemoteLock
      expect(results[1 - (round % 2)]).toBe('result')
      expect(await other.once(name, () => 'never'), 'while the older version holds the lock').toBe('result')
      expect(await released.release(lock.handle)).toMatchObject({ released: true })
    }
    expect(await released.query()).toEqual({ held: [], pending: [] })
  })

  test('once: the older version force-releases the running caller, and the next waiter runs the callback', async () => {
    const [locksmith, other] = [makeLocksmith(), makeLocksmith()]
    const running = locksmith.once('taken', ({ signal }) => waitForAbort(signal).then(() => 'late'))
    await observer.waitUntilHeldBy('taken', process.pid)
    const next = other.once('taken', () => 'next')
    await observer.waitForWaiters('taken', 1)
    expect(await released.forceRelease('taken')).toBe(1)
    expect(await Promise.all([running, next])).toEqual(['late', 'next'])
  })

  test('steal: the older version is notified, keeps waiting, and can force-release the stolen lock', async () => {
    const locksmith = makeLocksmith()
    const held = await released.acquire({ name: 'loot' })
    const waiting = released.acquire({ name: 'loot' })
    await observer.waitForWaiters('loot', 1)
    const steal = <T>(callback: (signal: AbortSignal) => Promise<T>) =>
      locksmith.locks.request('loot', { steal: true }, (lock) => callback((lock as { signal: AbortSignal }).signal))
    await steal(async () => {
      expect((await released.waitForLoss(held.handle)).error.code).toBe('LOCK_LOST')
      expect(await released.query({ name: 'loot' })).toMatchObject({
        held: [{ pid: process.pid }],
        pending: [{ pid: released.process.pid }],
      })
    })
    await released.release((await waiting).handle)
    const stolenRequest = steal(waitForAbort).catch((error) => error)
    await observer.waitUntilHeldBy('loot', process.pid)
    expect(await released.forceRelease('loot')).toBe(1)
    expect(await stolenRequest).toMatchObject({ name: 'AbortError' })
  })

  test('downgrade: older readers acquire the lock, and older writers wait for all readers', async () => {
    const locksmith = makeLocksmith()
    const writer = await locksmith.acquire('page')
    const reading = released.acquire({ name: 'page', recipe: { kind: 'read' } })
    await observer.waitForWaiters('page', 1)
    await writer.downgrade()
    const reader = await reading
    expect(reader.fencingToken).toBeGreaterThan(writer.fencingToken)
    const { held } = await released.query({ name: 'page' })
    expect(held).toMatchObject([
      { mode: 'shared', limit: null },
      { mode: 'shared', limit: null },
    ])
    const writing = released.acquire({ name: 'page' })
    await observer.waitForWaiters('page', 1)
    await released.release(reader.handle)
    expect(await released.tryAcquire({ name: 'page' })).toBeNull()
    await writer.release()
    await released.release((await writing).handle)

    const again = await locksmith.acquire('page')
    await again.downgrade()
    expect(await released.forceRelease('page')).toBe(1)
    await waitForAbort(again.signal)
  })
})

const spawn = (locksmith: object) =>
  Promise.all([
    spawnLockWorker({ locksmith: { ...locksmith }, module: unpackRelease(V3_5_3) }),
    spawnLockWorker({ locksmith: { ...locksmith } }),
  ])

test('exclude each other with the halocksmith 2 protocol', async () => {
  const pair = await spawn({ url: redis.url, prefix: 'v2:', protocol: 'setnx' })
  for (const [first, second] of [pair, [...pair].reverse() as typeof pair]) {
    const held = await first.acquire({ name: 'n' })
    expect(await second.tryAcquire({ name: 'n' })).toBeNull()
    await first.release(held.handle)
  }
})

test('contend for a lock on a quorum of independent servers', async ({ skip }) => {
  const { nodes } = await startQuorumServers(3, skip)
  const historyFile = createTempFile('witness')
  expectNoFailures(await startCycles(await spawn({ nodes }), () => ({ names: ['n'], claims: 2, cycles: 50, witnessFile: historyFile })))
  expect(checkIntervals(readHoldRecords(historyFile), 1)).toEqual({ entries: 100, maxPermitsInUse: 1, violations: [] })
})
