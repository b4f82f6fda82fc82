import { beforeAll, describe, expect, inject, test } from 'vitest'
import { checkIntervals, readHistory } from '../../support/histories/history.js'
import { useObserver } from '../../support/observer.js'
import { cycle, expectNoTrouble, queueUp, tempFile } from '../../support/processes/contention.js'
import { type LockWorker, type Recipe, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { moduleOf, WITH_FIXED_LIMITS } from '../../support/released.js'
import { useRedis } from '../../support/servers/redis.js'

/** A rolling deploy in which a semaphore gets another limit: processes of a released version know the old one, those of this version the new one. */

const redis = useRedis()
const observer = useObserver(redis)
useWorkers('file')

const of = (limit: number): Recipe => ({ kind: 'semaphore', limit })
const conflict = { code: 'LOCK_CONFLICT' }

describe.each(WITH_FIXED_LIMITS)('$commit and this version', (release) => {
  let released: LockWorker
  let present: LockWorker
  beforeAll(async () => {
    if (inject('redisProgram').path === null) return
    const locksmith = { url: redis.url }
    released = await spawnLockWorker({ locksmith, module: moduleOf(release) })
    present = await spawnLockWorker({ locksmith })
  })

  test('two become four: the older is refused only while more are inside than it allows', async () => {
    const older = await released.acquire({ name: 'n', recipe: of(2) })
    const newer = [await present.acquire({ name: 'n', recipe: of(4) })]
    expect(await released.tryAcquire({ name: 'n', recipe: of(2) })).toBeNull()
    for (let i = 0; i < 2; i++) newer.push(await present.acquire({ name: 'n', recipe: of(4) }))
    expect(await present.tryAcquire({ name: 'n', recipe: of(4) })).toBeNull()
    await expect(released.tryAcquire({ name: 'n', recipe: of(2) })).rejects.toMatchObject(conflict)
    expect(await released.release(older.handle)).toMatchObject({ released: true })
    for (const { handle } of newer) expect(await present.release(handle)).toMatchObject({ released: true })
    await redis.expectOnlyTokens()
  })

  test('four become two: this one waits until there is room by its own limit', async () => {
    const older = [await released.acquire({ name: 'n', recipe: of(4) }), await released.acquire({ name: 'n', recipe: of(4) })]
    const [newer] = await queueUp(observer, 'n', [{ worker: present, recipe: of(2) }])
    expect(await released.tryAcquire({ name: 'n', recipe: of(4) }), 'nobody overtakes').toBeNull()
    await released.release(older[0]?.handle as string)
    await present.release((await newer!).handle)
    await released.release(older[1]?.handle as string)
    await redis.expectOnlyTokens()
  })

  test('claims of the older that wait get their turn, and so do those of this one behind them', async () => {
    const held = [await released.acquire({ name: 'n', recipe: of(2) }), await released.acquire({ name: 'n', recipe: of(2) })]
    const [older, newer] = await queueUp(observer, 'n', [
      { worker: released, recipe: of(2) },
      { worker: present, recipe: of(4) },
    ])
    await released.release(held[0]?.handle as string)
    const inside = await older!
    // Nobody has to leave for the other.
    const last = await newer!
    expect(await observer.holders('n')).toHaveLength(3)
    for (const { handle } of [held[1]!, inside]) await released.release(handle)
    await present.release(last.handle)
    await redis.expectOnlyTokens()
  })

  test('they contend, and there are never more inside than the larger limit allows', async () => {
    const witnessFile = tempFile('witness')
    const [older, newer] = await cycle([released, present], (i) => {
      return { names: ['n'], recipe: of(i === 0 ? 2 : 4), claims: 6, cycles: 400, workMs: 1, witnessFile }
    })
    expectNoTrouble([newer!])
    expect(older!.lost).toBe(0)
    expect(older!.failures.filter(({ code }) => code !== 'LOCK_CONFLICT')).toEqual([])
    expect(checkIntervals(readHistory(witnessFile), 4)).toMatchObject({ violations: [] })
  })
})
