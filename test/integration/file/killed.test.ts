import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { FileEngine } from '../../../src/store/file/file-engine.js'
import { OtherDatabase } from '../../support/file/databases.js'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { waitersOf } from '../../support/locksmiths.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** A process that was killed holds nothing and waits for nothing, whatever its leases. */

const makeLocksmith = useFolders()
useWorkers()

const LONG = { ttlMs: 600_000 }

test('a holder is killed: those who wait are woken, and enter in their order', async () => {
  const folder = tempFolder()
  const locksmith = makeLocksmith(folder)
  const [holder, next] = (await spawnCrew(folder, 2)) as [LockWorker, LockWorker]
  await stopPolling(next)
  const { fencingToken } = await holder.acquire({ name: 'k', options: LONG })
  const second = next.acquire({ name: 'k', options: LONG })
  await waitersOf(locksmith, 'k', 1)
  const third = locksmith.acquire('k')
  await waitersOf(locksmith, 'k', 2)

  const heir = await settles(Promise.all([second, holder.process.kill()])).then(([lock]) => lock)
  expect(heir.fencingToken).toBeGreaterThan(fencingToken)
  // The new holder's life is watched as well.
  const last = await settles(Promise.all([third, next.process.kill()])).then(([lock]) => lock)
  expect(last.fencingToken).toBeGreaterThan(heir.fencingToken)
})

// Sessions without files look like those of a living process whose folder was cleaned, and everybody would wait a second for it to show itself.
test('the files of a killed process stay until all can see that its sessions are gone', async () => {
  const folder = tempFolder()
  const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
  await holder.acquire({ name: 'k', options: LONG })
  const itsFiles = readdirSync(folder).filter((file) => !file.startsWith('locks.db'))
  const filesLeft = () => readdirSync(folder).filter((file) => itsFiles.includes(file))
  const other = new OtherDatabase(join(folder, 'locks.db'))
  const readSessions = async () =>
    (await other.read("SELECT session FROM sessions WHERE session != ''")).map(({ session }) => session as string)
  const sessions = await readSessions()
  const seen: object[] = []
  const engine = new FileEngine(folder, '', async () => void seen.push({ sessions: await readSessions(), files: filesLeft() }))
  onTestFinished(() => engine.close())
  expect(await engine.haveEnded(sessions)).toBe(false)

  await holder.process.kill()
  expect(await engine.haveEnded(sessions)).toBe(true)
  expect(seen).toEqual([{ sessions: [], files: itsFiles }])
  expect(filesLeft()).toEqual([])
})

describe('who comes after a death finds the lock free with', () => {
  /** What each of them comes to where the name is free, and where it is not. */
  const ATTEMPTS: Record<string, (locksmith: Locksmith) => Promise<boolean>> = {
    query: async (locksmith) => (await locksmith.query({ name: 'k' })).held.length === 0,
    tryAcquire: async (locksmith) => (await locksmith.tryAcquire('k')) !== null,
    tryUsing: async (locksmith) => (await locksmith.tryUsing('k', () => {})).ran,
    acquire: (locksmith) => settles(locksmith.acquire('k')).then(() => true),
  }

  test.each(Object.keys(ATTEMPTS))('%s', async (method) => {
    const folder = tempFolder()
    const attempt = () => ATTEMPTS[method]?.(makeLocksmith(folder))
    const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', options: LONG })
    if (method !== 'acquire') expect(await attempt()).toBe(false)
    await holder.process.kill()
    expect(await attempt()).toBe(true)
  })
})

test('a waiter that was killed is passed over', async () => {
  const folder = tempFolder()
  const locksmith = makeLocksmith(folder)
  const [first, second] = (await spawnCrew(folder, 2)) as [LockWorker, LockWorker]
  await stopPolling(second)
  const lock = await locksmith.acquire('k')
  first.acquire({ name: 'k', options: LONG }).catch(() => {})
  await waitersOf(locksmith, 'k', 1)
  const next = second.acquire({ name: 'k' })
  await waitersOf(locksmith, 'k', 2)
  await first.process.kill()
  await lock.release()
  await settles(next)
})

test('permits, readers and several names of a killed process are free as well', async () => {
  const folder = tempFolder()
  const locksmith = makeLocksmith(folder)
  const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
  await stopPolling()
  await holder.acquire({ name: 's', recipe: { kind: 'semaphore', limit: 2, permits: 2 }, options: LONG })
  await holder.acquire({ name: 'rw', recipe: { kind: 'read' }, options: LONG })
  await holder.acquire({ name: ['a', 'b'], options: LONG })
  await holder.tryAcquire({ name: 'tried', options: LONG })
  const waiting = [
    locksmith.semaphore('s', 2).acquire(),
    locksmith.readWriteLock('rw').write.acquire(),
    locksmith.acquire(['b', 'a', 'tried']),
  ]
  await waitersOf(locksmith, 's')
  await waitersOf(locksmith, 'rw')
  await settles(Promise.all([...waiting, holder.process.kill()]))
})
