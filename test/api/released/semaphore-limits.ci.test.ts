import { beforeAll, describe, expect, inject, test } from 'vitest'
import { checkIntervals, readHoldRecords } from '../../support/histories/history.js'
import { useObserver } from '../../support/observer.js'
import { createTempFile, enqueueInOrder, expectNoFailures, startCycles } from '../../support/processes/contention.js'
import { type LockSpec, type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, WITH_FIXED_LIMITS } from '../../support/released.js'
import { useRedis } from '../../support/servers/redis.js'

/**
 * A rolling deploy that changes a semaphore's limit: processes of a released version use the old limit, and those of this version the new
 * one.
 */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers('file')

const semaphore = (limit: number): LockSpec => ({ kind: 'semaphore', limit })
const conflict = { code: 'LOCK_CONFLICT' }

describe.each(WITH_FIXED_LIMITS)('$commit and this version', (release) => {
  let released: LockWorker
  let current: LockWorker
  beforeAll(async () => {
    if (inject('redisProgram').path === null) return
    const locksmith = { url: redis.url }
    released = await spawnLockWorker({ locksmith, module: unpackRelease(release) })
    current = await spawnLockWorker({ locksmith })
  })

  test('limit raised from 2 to 4: the released version conflicts only while the holders exceed its limit', async () => {
    const older = await released.acquire({ name: 'n', recipe: semaphore(2) })
    const newer = [await current.acquire({ name: 'n', recipe: semaphore(4) })]
    expect(await released.tryAcquire({ name: 'n', recipe: semaphore(2) })).toBeNull()
    for (let i = 0; i < 2; i++) newer.push(await current.acquire({ name: 'n', recipe: semaphore(4) }))
    expect(await current.tryAcquire({ name: 'n', recipe: semaphore(4) })).toBeNull()
    await expect(released.tryAcquire({ name: 'n', recipe: semaphore(2) })).rejects.toMatchObject(conflict)
    expect(await released.release(older.handle)).toMatchObject({ released: true })
    for (const { handle } of newer) expect(await current.release(handle)).toMatchObject({ released: true })
    await redis.expectOnlyTokens()
  })

  test('limit lowered from 4 to 2: this version waits until a permit is free under its own limit', async () => {
    const older = [await released.acquire({ name: 'n', recipe: semaphore(4) }), await released.acquire({ name: 'n', recipe: semaphore(4) })]
    const [newer] = await enqueueInOrder(observer, 'n', [{ worker: current, recipe: semaphore(2) }])
    expect(await released.tryAcquire({ name: 'n', recipe: semaphore(4) }), 'the waiter is not overtaken').toBeNull()
    await released.release(older[0]?.handle as string)
    await current.release((await newer!).handle)
    await released.release(older[1]?.handle as string)
    await redis.expectOnlyTokens()
  })

  test('waiters of the released version are granted, and so are waiters of this version behind them', async () => {
    const held = [await released.acquire({ name: 'n', recipe: semaphore(2) }), await released.acquire({ name: 'n', recipe: semaphore(2) })]
    const [older, newer] = await enqueueInOrder(observer, 'n', [
      { worker: released, recipe: semaphore(2) },
      { worker: current, recipe: semaphore(4) },
    ])
    await released.release(held[0]?.handle as string)
    const olderLock = await older!
    // The second waiter is granted without another release.
    const newerLock = await newer!
    expect(await observer.getHolderPids('n')).toHaveLength(3)
    for (const { handle } of [held[1]!, olderLock]) await released.release(handle)
    await current.release(newerLock.handle)
    await redis.expectOnlyTokens()
  })

  test('under contention, the holders never exceed the larger limit', async () => {
    const witnessFile = createTempFile('witness')
    const [older, newer] = await startCycles([released, current], (i) => {
      return { names: ['n'], recipe: semaphore(i === 0 ? 2 : 4), claims: 6, cycles: 400, workMs: 1, witnessFile }
    })
    expectNoFailures([newer!])
    expect(older!.lost).toBe(0)
    expect(older!.failures.filter(({ code }) => code !== 'LOCK_CONFLICT')).toEqual([])
    expect(checkIntervals(readHoldRecords(witnessFile), 4)).toMatchObject({ violations: [] })
  })
})
