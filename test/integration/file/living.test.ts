import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useAnsweredWaits } from '../../support/real-clocks.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** A process that lives keeps what it has, however long it says nothing; unless it wanted an end. */

const makeLocksmith = useFolders()
useAnsweredWaits()
const spawnWorker = useWorkers()

const TTL_MS = 300
const NS_PER_MS = 1e6

/** In these ways a process says nothing for a time in which its lease would end three times. */
const SILENCES: Record<string, (holder: LockWorker, meanwhile: () => Promise<void>) => Promise<void>> = {
  'its event loop is blocked': async (holder, meanwhile) => void (await Promise.all([holder.block(4 * TTL_MS), meanwhile()])),
  'it is stopped, and goes on': async (holder, meanwhile) => {
    await holder.process.pause()
    await meanwhile()
    holder.process.resume()
  },
}

describe('a holder keeps its lock though', () => {
  test.each(Object.entries(SILENCES))('%s', async (_, silence) => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
    const { fencingToken } = await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: TTL_MS } })
    await silence(holder, async () => {
      expect(await errorOf(locksmith.acquire('k', { waitMs: 3 * TTL_MS }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await locksmith.tryAcquire('k')).toBeNull()
    })
    expect(await holder.look('mine')).toMatchObject({ state: 'held', held: true, aborted: false })
    const next = locksmith.acquire('k')
    expect(await holder.release('mine')).toMatchObject({ released: true })
    expect((await next).fencingToken).toBeGreaterThan(fencingToken)
  })
})

describe('a lock ends in time with', () => {
  const ENDS = [
    ['autoExtend: false', { ttlMs: 2 * TTL_MS, autoExtend: false }],
    ['maxHoldMs', { ttlMs: 60_000, maxHoldMs: 2 * TTL_MS }],
  ] as const

  test.each(ENDS)('%s, and its holder knows it', async (_, options) => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
    await holder.acquire({ name: 'warm-up' })
    // A lease counts from its request, and a busy machine may hold up the reply.
    const askedNs = process.hrtime.bigint()
    await holder.acquire({ name: 'k', handle: 'mine', options })
    await settles(locksmith.acquire('k'))
    const lost = await settles(holder.lost('mine'))
    expect(lost.error.code).toBe('LOCK_LOST')
    expect(Number(lost.atNs - askedNs) / NS_PER_MS).toBeGreaterThan(1.5 * TTL_MS)
  })

  test.each(ENDS)('%s, also if its holder is stopped', async (_, options) => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options })
    await holder.process.pause()
    const lock = await settles(locksmith.acquire('k'))
    const looked = holder.look('mine')
    holder.process.resume()
    expect(await looked).toMatchObject({ state: 'lost', held: false })
    expect(await holder.release('mine')).toMatchObject({ released: false, reason: 'lost' })
    expect(lock.state).toBe('held')
  })
})

describe('a lock that was passed on by serialize()', () => {
  /** `serialize()` tells the store in the background that the lock no longer ends with its process. */
  const hasLease = (locksmith: Locksmith) => until(async () => Number.isFinite((await locksmith.query({ name: 'k' })).held[0]?.expiresInMs))
  const TO_RESTORE = { name: 'k', handle: 'mine', options: { ttlMs: 600_000 } }

  test('stays when its process ends, until it is restored; then it goes with the new one', async () => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const [first, second] = (await spawnCrew(folder, 2)) as [LockWorker, LockWorker]
    const { fencingToken } = await first.acquire(TO_RESTORE)
    const text = await first.serialize('mine')
    await hasLease(locksmith)
    await first.process.kill()
    expect(await locksmith.tryAcquire('k')).toBeNull()

    const restored = await second.restore(text, 'mine')
    expect(restored).toMatchObject({ state: 'held', fencingToken })
    // It is renewed, or need not be.
    const next = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    expect(await second.look('mine')).toMatchObject({ held: true })
    await settles(Promise.all([next, second.process.kill()]))
  })

  test('ends with its lease if nobody restores it', async () => {
    const folder = tempFolder()
    const locksmith = makeLocksmith(folder)
    const [first] = (await spawnCrew(folder, 1)) as [LockWorker]
    await first.acquire({ ...TO_RESTORE, options: { ttlMs: TTL_MS } })
    await first.serialize('mine')
    await first.process.kill()
    await settles(locksmith.acquire('k'))
  })
})

test('a lock lasts as long as its process even if the lock object is garbage-collected', async () => {
  const folder = tempFolder()
  const program = new URL('../../support/file/single-instance.cjs', import.meta.url)
  const first = spawnWorker(program, {}, { execArgv: ['--expose-gc'], env: { LOCKS: `file:${folder}` } })
  await first.next('collected')
  const locksmith = makeLocksmith(folder)
  expect((await locksmith.query()).held).toMatchObject([{ name: 'instance', expiresInMs: Number.POSITIVE_INFINITY }])
  expect(first.output).toBe('')
  await first.kill()
  expect(await locksmith.tryAcquire('instance')).not.toBeNull()
})
