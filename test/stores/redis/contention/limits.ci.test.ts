import { expect, test } from 'vitest'
import { stepClockBack } from '../../../support/faults/stepped-clock.js'
import { checkIntervals, readHoldRecords } from '../../../support/histories/history.js'
import { useObserver } from '../../../support/observer.js'
import { createTempFile, enqueueInOrder, expectNoFailures, spawnLockWorkers, startCycles } from '../../../support/processes/contention.js'
import type { LockSpec, LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Processes that disagree on a semaphore's limit or on the lease duration. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

const semaphore = (limit: number): LockSpec => ({ kind: 'semaphore', limit })
const reader: LockSpec = { kind: 'read' }
const conflict = { name: 'LockConflictError', code: 'LOCK_CONFLICT' }

/** Longer than the test timeout. */
const SHORT_MS = 60_000
/** Moves the server's clock past the short leases on a name. Their holders do not notice, so they send nothing. */
const expireShortLeases = (name: string) => stepClockBack(redis, `__halocksmith:{${name}}`, -2 * SHORT_MS)

test('a reader of a name in use as a semaphore rejects with LOCK_CONFLICT, without affecting the holders', async () => {
  const [a, b] = (await spawnLockWorkers(redis, 2)) as [LockWorker, LockWorker]
  await a.acquire({ name: 'n', recipe: semaphore(2), handle: 'a' })
  await expect(b.acquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await expect(b.tryAcquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await a.acquire({ name: 'n', recipe: semaphore(2), handle: 'b' })
  expect(await b.tryAcquire({ name: 'n', recipe: semaphore(2) })).toBeNull()
  expect(await a.getState('a')).toMatchObject({ state: 'held', held: true })
  expect(await a.release('a')).toMatchObject({ released: true })
  expect(await a.release('b')).toMatchObject({ released: true })
  await redis.expectOnlyTokens()
  // Once the name is free, it accepts readers.
  await b.acquire({ name: 'n', recipe: reader, handle: 'c' })
  await b.release('c')
  await redis.expectOnlyTokens()
})

test('a reader also conflicts with a queued semaphore claim, without affecting the waiters', async () => {
  const [a, b, c, d] = (await spawnLockWorkers(redis, 4)) as [LockWorker, LockWorker, LockWorker, LockWorker]
  await a.acquire({ name: 'n', handle: 'mutex' })
  const [first, last] = await enqueueInOrder(observer, 'n', [
    { worker: b, recipe: semaphore(2), handle: 'a' },
    { worker: d, handle: 'mutex again' },
  ])
  await expect(c.acquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await expect(c.acquire({ name: 'n', recipe: reader, options: { priority: 1 } })).rejects.toMatchObject(conflict)
  // An exclusive claim has no limit to conflict with.
  const [mutex] = await enqueueInOrder(observer, 'n', [{ worker: c, handle: 'mutex' }])
  await a.release('mutex')
  const { fencingToken } = await first!
  expect(await observer.getHolderPids('n')).toEqual([b.process.pid])
  await b.release('a')
  expect((await last!).fencingToken).toBeGreaterThan(fencingToken)
  await d.release('mutex again')
  await mutex
  await c.release('mutex')
  await redis.expectOnlyTokens()
})

test('processes with different limits for one semaphore each apply their own limit', async () => {
  const limits = [1, 2, 4]
  const witnessFile = createTempFile('witness')
  const workers = await spawnLockWorkers(redis, limits.length)
  const reports = await startCycles(workers, (i) => ({
    names: ['n'],
    recipe: semaphore(limits[i]!),
    claims: 5,
    cycles: 300,
    workMs: 1,
    witnessFile,
  }))
  expectNoFailures(reports)
  expect(checkIntervals(readHoldRecords(witnessFile), 4)).toMatchObject({ entries: 900, violations: [] })
  await redis.expectOnlyTokens()
})

test.each([
  { kind: 'readers', recipe: reader },
  { kind: 'semaphore permits', recipe: { kind: 'semaphore', limit: 3 } as LockSpec },
])('with $kind, a short lease does not shorten concurrent long ones, however it ends', async ({ recipe }) => {
  // Longer than the expiry of a free name's remaining keys.
  const LONG_MS = 2 * 3_600_000
  const [before, short, after, other] = (await spawnLockWorkers(redis, 4)) as [LockWorker, LockWorker, LockWorker, LockWorker]
  const long = { ttlMs: LONG_MS, autoExtend: false }
  for (const ending of ['released', 'expired', 'renewed', 'killed']) {
    const name = ending
    await before.acquire({ name, recipe, handle: 'before', options: long })
    await short.acquire({ name, recipe, handle: 'short', options: { ttlMs: SHORT_MS, autoExtend: false } })
    await after.acquire({ name, recipe, handle: 'after', options: long })
    if (ending === 'released') await short.release('short')
    if (ending === 'killed') await short.process.kill()
    if (ending === 'expired' || ending === 'killed') await expireShortLeases(name)
    if (ending === 'renewed') {
      await short.extend('short', 2 * SHORT_MS)
      await observer.waitUntilRenewed(name, short.process.pid, SHORT_MS)
      await short.release('short')
    }
    await observer.waitUntilHeldOnlyBy(name, [before.process.pid, after.process.pid])
    expect(await other.tryAcquire({ name })).toBeNull()
    for (const worker of [before, after]) {
      const { expiresInMs } = await observer.getLeaseExpiry(name, worker.process.pid)
      expect(expiresInMs).toBeGreaterThan(LONG_MS * 0.9)
    }
    // The keys expire no earlier than the leases that they store.
    for (const { ttlMs } of await redis.leftovers(`__halocksmith:{${name}}`)) expect(ttlMs).toBeGreaterThan(LONG_MS * 0.9)
    expect(await before.getState('before')).toMatchObject({ state: 'held', held: true })
    // Extending by less than the remaining time does not shorten the lease either.
    await before.extend('before', 50)
    expect((await observer.getLeaseExpiry(name, before.process.pid)).expiresInMs).toBeGreaterThan(LONG_MS * 0.9)
    expect(await before.release('before')).toMatchObject({ released: true })
    expect(await other.tryAcquire({ name })).toBeNull()
    expect(await after.release('after')).toMatchObject({ released: true })
  }
  await redis.expectOnlyTokens()
})

test.each([
  { when: 'last', remains: false },
  { when: 'first', remains: true },
])('a long lease that is released $when, after another has expired, does not leave its expiry on the key', async ({ remains }) => {
  const [worker] = (await spawnLockWorkers(redis, 1)) as [LockWorker]
  const acquire = (handle: string, ttlMs: number) =>
    worker.acquire({ name: 'n', recipe: reader, handle, options: { ttlMs, autoExtend: false } })
  await acquire('long', 2 * 3_600_000)
  if (remains) await acquire('shorter', 10 * SHORT_MS)
  await acquire('runs out', SHORT_MS)
  // No halocksmith script runs in between, so the release is the first to find the expired lease.
  await expireShortLeases('n')
  expect(await worker.release('long')).toMatchObject({ released: true })
  if (remains) expect(await worker.release('shorter')).toMatchObject({ released: true })
  await redis.expectOnlyTokens()
})
