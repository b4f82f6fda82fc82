import { expect, test } from 'vitest'
import { stepClockBack } from '../../support/faults/stepped-clock.js'
import { checkIntervals, readHistory } from '../../support/histories/history.js'
import { useObserver } from '../../support/observer.js'
import { cycle, expectNoTrouble, queueUp, spawnCrew, tempFile } from '../../support/processes/contention.js'
import type { LockWorker, Recipe } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'

/** Programs that do not agree: on the limit of a semaphore, or on how long a lease is. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers()

const of = (limit: number): Recipe => ({ kind: 'semaphore', limit })
const reader: Recipe = { kind: 'read' }
const conflict = { name: 'LockConflictError', code: 'LOCK_CONFLICT' }

/** Longer than a test may take. */
const SHORT_MS = 60_000
/** Moves the server's clock past the short leases on a name. Their holders do not notice, and so send nothing. */
const expireShortLeases = (name: string) => stepClockBack(redis, `__halocksmith:{${name}}`, -2 * SHORT_MS)

test('readers of a name that is a semaphore are told of the conflict, and nobody else', async () => {
  const [one, two] = (await spawnCrew(redis, 2)) as [LockWorker, LockWorker]
  await one.acquire({ name: 'n', recipe: of(2), handle: 'a' })
  await expect(two.acquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await expect(two.tryAcquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await one.acquire({ name: 'n', recipe: of(2), handle: 'b' })
  expect(await two.tryAcquire({ name: 'n', recipe: of(2) })).toBeNull()
  expect(await one.look('a')).toMatchObject({ state: 'held', held: true })
  expect(await one.release('a')).toMatchObject({ released: true })
  expect(await one.release('b')).toMatchObject({ released: true })
  await redis.expectOnlyTokens()
  // Free again, the name takes them.
  await two.acquire({ name: 'n', recipe: reader, handle: 'c' })
  await two.release('c')
  await redis.expectOnlyTokens()
})

test('so it is while claims wait, and those who wait are not harmed', async () => {
  const [one, two, three, four] = (await spawnCrew(redis, 4)) as [LockWorker, LockWorker, LockWorker, LockWorker]
  await one.acquire({ name: 'n', handle: 'mutex' })
  const [first, last] = await queueUp(observer, 'n', [
    { worker: two, recipe: of(2), handle: 'a' },
    { worker: four, handle: 'mutex again' },
  ])
  await expect(three.acquire({ name: 'n', recipe: reader })).rejects.toMatchObject(conflict)
  await expect(three.acquire({ name: 'n', recipe: reader, options: { priority: 1 } })).rejects.toMatchObject(conflict)
  // A claim on all of it names no limit.
  const [mutex] = await queueUp(observer, 'n', [{ worker: three, handle: 'mutex' }])
  await one.release('mutex')
  const { fencingToken } = await first!
  expect(await observer.holders('n')).toEqual([two.process.pid])
  await two.release('a')
  expect((await last!).fencingToken).toBeGreaterThan(fencingToken)
  await four.release('mutex again')
  await mutex
  await three.release('mutex')
  await redis.expectOnlyTokens()
})

test('programs that name different limits for a semaphore contend, and each goes by its own', async () => {
  const limits = [1, 2, 4]
  const witnessFile = tempFile('witness')
  const crew = await spawnCrew(redis, limits.length)
  const reports = await cycle(crew, (i) => ({ names: ['n'], recipe: of(limits[i]!), claims: 5, cycles: 300, workMs: 1, witnessFile }))
  expectNoTrouble(reports)
  expect(checkIntervals(readHistory(witnessFile), 4)).toMatchObject({ entries: 900, violations: [] })
  await redis.expectOnlyTokens()
})

test.each([
  { kind: 'readers', recipe: reader },
  { kind: 'claims on a semaphore', recipe: { kind: 'semaphore', limit: 3 } as Recipe },
])('of $kind, a short lease beside long ones shortens neither, however it ends', async ({ recipe }) => {
  // Longer than what is left of a free name stays.
  const LONG_MS = 2 * 3_600_000
  const [before, short, after, other] = (await spawnCrew(redis, 4)) as [LockWorker, LockWorker, LockWorker, LockWorker]
  const long = { ttlMs: LONG_MS, autoExtend: false }
  for (const end of ['released', 'expired', 'renewed', 'killed']) {
    const name = end
    await before.acquire({ name, recipe, handle: 'before', options: long })
    await short.acquire({ name, recipe, handle: 'short', options: { ttlMs: SHORT_MS, autoExtend: false } })
    await after.acquire({ name, recipe, handle: 'after', options: long })
    if (end === 'released') await short.release('short')
    if (end === 'killed') await short.process.kill()
    if (end === 'expired' || end === 'killed') await expireShortLeases(name)
    if (end === 'renewed') {
      await short.extend('short', 2 * SHORT_MS)
      await observer.renewed(name, short.process.pid, SHORT_MS)
      await short.release('short')
    }
    await observer.heldByOnly(name, [before.process.pid, after.process.pid])
    expect(await other.tryAcquire({ name })).toBeNull()
    for (const worker of [before, after]) {
      const { expiresInMs } = await observer.leaseEnd(name, worker.process.pid)
      expect(expiresInMs).toBeGreaterThan(LONG_MS * 0.9)
    }
    // The keys outlive what is in them.
    for (const { ttlMs } of await redis.leftovers(`__halocksmith:{${name}}`)) expect(ttlMs).toBeGreaterThan(LONG_MS * 0.9)
    expect(await before.look('before')).toMatchObject({ state: 'held', held: true })
    // Nor does asking for less than is left.
    await before.extend('before', 50)
    expect((await observer.leaseEnd(name, before.process.pid)).expiresInMs).toBeGreaterThan(LONG_MS * 0.9)
    expect(await before.release('before')).toMatchObject({ released: true })
    expect(await other.tryAcquire({ name })).toBeNull()
    expect(await after.release('after')).toMatchObject({ released: true })
  }
  await redis.expectOnlyTokens()
})

test.each([
  { when: 'last', remains: false },
  { when: 'first', remains: true },
])('a long lease, released $when after another ran out, does not keep the key', async ({ remains }) => {
  const [worker] = (await spawnCrew(redis, 1)) as [LockWorker]
  const take = (handle: string, ttlMs: number) =>
    worker.acquire({ name: 'n', recipe: reader, handle, options: { ttlMs, autoExtend: false } })
  await take('long', 2 * 3_600_000)
  if (remains) await take('shorter', 10 * SHORT_MS)
  await take('runs out', SHORT_MS)
  // No script of the library runs in between, so the release is the first to find the expired lease.
  await expireShortLeases('n')
  expect(await worker.release('long')).toMatchObject({ released: true })
  if (remains) expect(await worker.release('shorter')).toMatchObject({ released: true })
  await redis.expectOnlyTokens()
})
