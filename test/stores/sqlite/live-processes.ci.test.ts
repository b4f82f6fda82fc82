import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useWaitsAfterReply } from '../../support/real-clocks.js'
import { settles } from '../../support/util/settles.js'
import { until } from '../../support/util/until.js'

/** A live process keeps its locks however long it is unresponsive, unless it requested an expiry. */

const makeLocksmith = useFileLocksmiths()
useWaitsAfterReply()
const spawnWorker = useWorkers()

const TTL_MS = 300
const NS_PER_MS = 1e6

/** Ways to make a process unresponsive for three times its lease. */
const STALLS: Record<string, (holder: LockWorker, meanwhile: () => Promise<void>) => Promise<void>> = {
  'its event loop is blocked': async (holder, meanwhile) => void (await Promise.all([holder.block(4 * TTL_MS), meanwhile()])),
  'it is suspended and resumed': async (holder, meanwhile) => {
    await holder.process.pause()
    await meanwhile()
    holder.process.resume()
  },
}

describe('a holder keeps its lock while', () => {
  test.each(Object.entries(STALLS))('%s', async (_, stall) => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    const { fencingToken } = await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: TTL_MS } })
    await stall(holder, async () => {
      expect(await getRejection(locksmith.acquire('k', { waitMs: 3 * TTL_MS }))).toMatchObject({ code: 'LOCK_TIMEOUT' })
      expect(await locksmith.tryAcquire('k')).toBeNull()
    })
    expect(await holder.getState('mine')).toMatchObject({ state: 'held', held: true, aborted: false })
    const next = locksmith.acquire('k')
    expect(await holder.release('mine')).toMatchObject({ released: true })
    expect((await next).fencingToken).toBeGreaterThan(fencingToken)
  })
})

describe('a lock expires on time with', () => {
  const EXPIRY_OPTIONS = [
    ['autoExtend: false', { ttlMs: 2 * TTL_MS, autoExtend: false }],
    ['maxHoldMs', { ttlMs: 60_000, maxHoldMs: 2 * TTL_MS }],
  ] as const

  test.each(EXPIRY_OPTIONS)('%s, and its holder detects the loss', async (_, options) => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await holder.acquire({ name: 'warm-up' })
    // A lease starts when the request is sent, and a busy machine can delay the reply.
    const requestedAtNs = process.hrtime.bigint()
    await holder.acquire({ name: 'k', handle: 'mine', options })
    await settles(locksmith.acquire('k'))
    const lost = await settles(holder.waitForLoss('mine'))
    expect(lost.error.code).toBe('LOCK_LOST')
    expect(Number(lost.atNs - requestedAtNs) / NS_PER_MS).toBeGreaterThan(1.5 * TTL_MS)
  })

  test.each(EXPIRY_OPTIONS)('%s, even if its holder is suspended', async (_, options) => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options })
    await holder.process.pause()
    const lock = await settles(locksmith.acquire('k'))
    const status = holder.getState('mine')
    holder.process.resume()
    expect(await status).toMatchObject({ state: 'lost', held: false })
    expect(await holder.release('mine')).toMatchObject({ released: false, reason: 'lost' })
    expect(lock.state).toBe('held')
  })
})

describe('a lock detached by serialize()', () => {
  /** `serialize()` unbinds the lock from its process in the background. Waits until the store has applied that. */
  const waitForFiniteLease = (locksmith: Locksmith) =>
    until(async () => Number.isFinite((await locksmith.query({ name: 'k' })).held[0]?.expiresInMs))
  const TO_RESTORE = { name: 'k', handle: 'mine', options: { ttlMs: 600_000 } }

  test('survives the exit of its process, and is bound to the process that restores it', async () => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const [first, second] = (await spawnLockWorkers(dir, 2)) as [LockWorker, LockWorker]
    const { fencingToken } = await first.acquire(TO_RESTORE)
    const serialized = await first.serialize('mine')
    await waitForFiniteLease(locksmith)
    await first.process.kill()
    expect(await locksmith.tryAcquire('k')).toBeNull()

    const restored = await second.restore(serialized, 'mine')
    expect(restored).toMatchObject({ state: 'held', fencingToken })
    // The lock is either renewed or needs no renewal.
    const next = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    expect(await second.getState('mine')).toMatchObject({ held: true })
    await settles(Promise.all([next, second.process.kill()]))
  })

  test('has no expiry from the moment it is restored, so that it outlasts any pause', async () => {
    const dir = createTempDir()
    const [sender, receiver] = [makeLocksmith(dir), makeLocksmith(dir)]
    const serialized = (await sender.acquire('k', TO_RESTORE.options)).serialize()
    await waitForFiniteLease(sender)
    expect((await receiver.restore(serialized)).remainingMs).toBe(Number.POSITIVE_INFINITY)
    expect((await sender.query()).held).toMatchObject([{ name: 'k', expiresInMs: Number.POSITIVE_INFINITY }])
  })

  test('expires with its lease if it is not restored', async () => {
    const dir = createTempDir()
    const locksmith = makeLocksmith(dir)
    const [first] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await first.acquire({ ...TO_RESTORE, options: { ttlMs: TTL_MS } })
    await first.serialize('mine')
    await first.process.kill()
    await settles(locksmith.acquire('k'))
  })
})

test('a lock lasts as long as its process even if the lock object is garbage-collected', async () => {
  const dir = createTempDir()
  const program = new URL('../../support/file/single-instance.cjs', import.meta.url)
  const first = spawnWorker(program, {}, { execArgv: ['--expose-gc'], env: { LOCKS: `file:${dir}` } })
  await first.next('collected')
  const locksmith = makeLocksmith(dir)
  expect((await locksmith.query()).held).toMatchObject([{ name: 'instance', expiresInMs: Number.POSITIVE_INFINITY }])
  expect(first.output).toBe('')
  await first.kill()
  expect(await locksmith.tryAcquire('instance')).not.toBeNull()
})
