import { execFileSync } from 'node:child_process'
import { appendFileSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { MUTEX_FILE } from '../../../../src/store/sqlite/database/database-mutex.js'
import { startWaitsAtBlockedWrite } from '../../../support/faults/waits.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection } from '../../../support/locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** A process reads the files in its own lock directory, which releases all of its POSIX locks on them. */

const createLocksmith = useFileLocksmiths()
useWorkers()

const READ_AND_CLOSE = `
const sqlite = process.getBuiltinModule('node:sqlite') ?? require('@photostructure/sqlite')
const db = new sqlite.DatabaseSync(process.argv[1])
db.exec('SELECT * FROM names')
db.close()`

let dir: string
beforeEach(() => {
  dir = createTempDir()
})

function readAllFiles(): void {
  for (const entry of readdirSync(dir, { withFileTypes: true })) if (entry.isFile()) readFileSync(join(dir, entry.name))
}

/** Starts a process that finds a lock busy and closes the store. To SQLite, it is both the first and the last connection. */
async function visit(name: string): Promise<void> {
  const visitor = await spawnLockWorker({ locksmith: { url: `file:${dir}` } })
  expect(await visitor.tryAcquire({ name })).toBeNull()
  await visitor.close()
}

test('keeps the WAL and its locks when another process comes and goes', async () => {
  const locksmith = createLocksmith(dir)
  const lock = await locksmith.acquire('before')
  readAllFiles()
  const { ino } = statSync(join(dir, 'locks.db-wal'))
  await visit('before')
  expect(statSync(join(dir, 'locks.db-wal')).ino).toBe(ino)
  await locksmith.acquire('after')
  await visit('after')
  expect(await lock.release()).toEqual({ released: true })
})

test('deletes the WAL when the last process closes the store', async () => {
  const [first, second] = [createLocksmith(dir), createLocksmith(dir)]
  for (const locksmith of [first, second]) await locksmith.using('k', () => {})
  await first.close()
  await second.close()
  expect(readdirSync(dir).sort()).toEqual(['locks.db', MUTEX_FILE])
})

test('survives a process that was killed after truncating the WAL index', async () => {
  const locksmith = createLocksmith(dir)
  const lock = await locksmith.acquire('before')
  truncateSync(join(dir, 'locks.db-shm'), 3)
  await locksmith.acquire('after')
  for (const name of ['before', 'after']) await visit(name)
  expect(await lock.release()).toEqual({ released: true })
})

test('reopens the database after another SQLite program has deleted the WAL', async () => {
  const locksmiths = [createLocksmith(dir), createLocksmith(dir)]
  for (const [index, locksmith] of locksmiths.entries()) await locksmith.acquire(`before ${index}`)
  readAllFiles()
  // Nothing may run in this process meanwhile, because the other program does not take the mutex.
  execFileSync(process.execPath, ['--eval', READ_AND_CLOSE, join(dir, 'locks.db')])
  expect(readdirSync(dir)).not.toContain('locks.db-wal')
  await Promise.all(locksmiths.map((locksmith, index) => locksmith.acquire(`after ${index}`)))
  const [other] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  for (const name of ['after 0', 'after 1']) expect(await other.tryAcquire({ name })).toBeNull()
  await other.acquire({ name: 'theirs' })
  for (const locksmith of locksmiths) expect(await locksmith.tryAcquire('theirs')).toBeNull()
})

describe("the database's mutex", () => {
  test('blocks others while its owner is alive, even without a file lock, and is released when the owner is killed', async () => {
    const [owner] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await owner.acquire({ name: 'theirs' })
    await owner.process.pause()
    const file = readdirSync(dir).find((name) => name.endsWith('.life')) as string
    rmSync(join(dir, file))
    writeFileSync(join(dir, file), '')
    appendFileSync(join(dir, MUTEX_FILE), `[>${file.slice(0, -'.life'.length)} 1000000]`)
    const locksmith = createLocksmith(dir)
    startWaitsAtBlockedWrite()
    const error = await getRejection(locksmith.acquire('k', { waitMs: 700 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/stalled/) })
    await owner.process.kill()
    await settles(locksmith.acquire('theirs'))
  })

  test('is released if its owner was killed before it had a liveness file', async () => {
    writeFileSync(join(dir, MUTEX_FILE), '[>2.AAAAAAAAAAA 0]')
    expect(await settles(createLocksmith(dir).acquire('k'))).toMatchObject({ state: 'held' })
  })
})
