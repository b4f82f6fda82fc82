import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { SqliteBackend } from '../../../src/store/sqlite/sqlite-backend.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { RemoteDatabase } from '../../support/file/remote-database.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** A killed process loses its locks and queue slots, regardless of its leases. */

const makeLocksmith = useFileLocksmiths()
useWorkers()

const LONG_LEASE = { ttlMs: 600_000 }

test('wakes the waiters in order when the holder is killed', async () => {
  const dir = createTempDir()
  const locksmith = makeLocksmith(dir)
  const [holder, next] = (await spawnLockWorkers(dir, 2)) as [LockWorker, LockWorker]
  await stopPolling(next)
  const { fencingToken } = await holder.acquire({ name: 'k', options: LONG_LEASE })
  const second = next.acquire({ name: 'k', options: LONG_LEASE })
  await waitForWaiters(locksmith, 'k', 1)
  const third = locksmith.acquire('k')
  await waitForWaiters(locksmith, 'k', 2)

  const successor = await settles(Promise.all([second, holder.process.kill()])).then(([lock]) => lock)
  expect(successor.fencingToken).toBeGreaterThan(fencingToken)
  // The new holder's liveness is monitored too.
  const last = await settles(Promise.all([third, next.process.kill()])).then(([lock]) => lock)
  expect(last.fencingToken).toBeGreaterThan(successor.fencingToken)
})

// Sessions without files look like those of a live process whose directory was cleaned up. Every other process would wait a second for that
// process to reappear.
test('keeps the files of a killed process until the removal of its sessions is committed', async () => {
  const dir = createTempDir()
  const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  await holder.acquire({ name: 'k', options: LONG_LEASE })
  const holderFiles = readdirSync(dir).filter((file) => !file.startsWith('locks.db'))
  const listRemainingFiles = () => readdirSync(dir).filter((file) => holderFiles.includes(file))
  const other = new RemoteDatabase(join(dir, 'locks.db'))
  const readSessions = async () =>
    (await other.read("SELECT session FROM sessions WHERE session != ''")).map(({ session }) => session as string)
  const sessions = await readSessions()
  const snapshots: object[] = []
  const engine = new SqliteBackend(
    dir,
    '',
    async () => void snapshots.push({ sessions: await readSessions(), files: listRemainingFiles() }),
    () => 'local',
  )
  onTestFinished(() => engine.close())
  expect(await engine.exits.check(sessions)).toBe(false)

  await holder.process.kill()
  expect(await engine.exits.check(sessions)).toBe(true)
  expect(snapshots).toEqual([{ sessions: [], files: holderFiles }])
  expect(listRemainingFiles()).toEqual([])
})

describe('after the holder is killed, a new locksmith finds the lock free with', () => {
  /** Each function resolves to whether the lock is free. */
  const ATTEMPTS: Record<string, (locksmith: Locksmith) => Promise<boolean>> = {
    query: async (locksmith) => (await locksmith.query({ name: 'k' })).held.length === 0,
    tryAcquire: async (locksmith) => (await locksmith.tryAcquire('k')) !== null,
    tryUsing: async (locksmith) => (await locksmith.tryUsing('k', () => {})).ran,
    acquire: (locksmith) => settles(locksmith.acquire('k')).then(() => true),
  }

  test.each(Object.keys(ATTEMPTS))('%s', async (method) => {
    const dir = createTempDir()
    const attempt = () => ATTEMPTS[method]?.(makeLocksmith(dir))
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', options: LONG_LEASE })
    if (method !== 'acquire') expect(await attempt()).toBe(false)
    await holder.process.kill()
    expect(await attempt()).toBe(true)
  })
})

test('skips a waiter that was killed', async () => {
  const dir = createTempDir()
  const locksmith = makeLocksmith(dir)
  const [first, second] = (await spawnLockWorkers(dir, 2)) as [LockWorker, LockWorker]
  await stopPolling(second)
  const lock = await locksmith.acquire('k')
  first.acquire({ name: 'k', options: LONG_LEASE }).catch(() => {})
  await waitForWaiters(locksmith, 'k', 1)
  const next = second.acquire({ name: 'k' })
  await waitForWaiters(locksmith, 'k', 2)
  await first.process.kill()
  await lock.release()
  await settles(next)
})

test('releases the permits, read locks and multi-name locks of a killed process', async () => {
  const dir = createTempDir()
  const locksmith = makeLocksmith(dir)
  const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  await stopPolling()
  await holder.acquire({ name: 's', recipe: { kind: 'semaphore', limit: 2, permits: 2 }, options: LONG_LEASE })
  await holder.acquire({ name: 'rw', recipe: { kind: 'read' }, options: LONG_LEASE })
  await holder.acquire({ name: ['a', 'b'], options: LONG_LEASE })
  await holder.tryAcquire({ name: 'tried', options: LONG_LEASE })
  const waiting = [
    locksmith.semaphore('s', 2).acquire(),
    locksmith.readWriteLock('rw').write.acquire(),
    locksmith.acquire(['b', 'a', 'tried']),
  ]
  await waitForWaiters(locksmith, 's')
  await waitForWaiters(locksmith, 'rw')
  await settles(Promise.all([...waiting, holder.process.kill()]))
})
