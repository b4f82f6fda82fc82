import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, type TestContext, test } from 'vitest'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { RemoteDatabase } from '../../../support/file/remote-database.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { getRejection, waitForWaiters } from '../../../support/locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** Directories that cannot store locks. The caller immediately gets an error that names the directory, the problem and the fix. */

const createLocksmith = useFileLocksmiths()
useWorkers()

const AS_NOBODY = new URL('../../../support/file/as-nobody.mjs', import.meta.url).href

/** Asserts that the call rejects promptly, although its wait is unlimited. */
async function expectUnavailable(acquire: () => Promise<unknown>, dir: string, ...patterns: RegExp[]): Promise<void> {
  const error = await settles(getRejection(acquire()))
  expect(error).toMatchObject({ name: 'LockUnavailableError', code: 'LOCK_UNAVAILABLE' })
  for (const pattern of [dir, ...patterns]) expect(error.message).toMatch(pattern)
}

/** Creates a directory with a `locks.db` written by another application. */
async function createDirWithDatabase(...sql: string[]): Promise<{ dir: string; database: RemoteDatabase }> {
  const dir = createTempDir()
  const database = new RemoteDatabase(join(dir, 'locks.db'))
  for (const statement of sql) await database.run(statement)
  return { dir, database }
}

describe('rejects', () => {
  test.each(['', '/locks'])('a path that is a file or passes through a file (%j)', async (suffix) => {
    const file = join(createTempDir(), 'file')
    writeFileSync(file, 'mine')
    await expectUnavailable(() => createLocksmith(file + suffix).acquire('k'), file, /is a file/, /dedicated directory/)
    expect(readFileSync(file, 'utf8')).toBe('mine')
  })

  test('a locks.db that is not a database, until it is deleted', async () => {
    const dir = createTempDir()
    const file = join(dir, 'locks.db')
    writeFileSync(file, 'not a database, and long enough to seem to be one. '.repeat(100))
    const locksmith = createLocksmith(dir)
    await expectUnavailable(() => locksmith.acquire('k'), dir, /locks\.db/, /corrupt/, /delete it/)
    rmSync(file)
    await locksmith.acquire('k')
  })

  test('a database in a newer format', async () => {
    const dir = createTempDir()
    await createLocksmith(dir).using('k', () => {})
    const database = new RemoteDatabase(join(dir, 'locks.db'))
    await database.run('PRAGMA user_version = 99')
    await expectUnavailable(() => createLocksmith(dir).acquire('k'), dir, /format 99/, /[Uu]pdate/)
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 99 }])
  })

  test.each(['users', 'names'])("another application's database with a table %j, without modifying it", async (table) => {
    const { dir, database } = await createDirWithDatabase(
      `CREATE TABLE ${table} (first, last)`,
      `INSERT INTO ${table} VALUES ('Ada', 'Lovelace')`,
    )
    await expectUnavailable(() => createLocksmith(dir).acquire('k'), dir, /another application/)
    expect(await database.read('SELECT name FROM sqlite_master')).toEqual([{ name: table }])
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 0 }])
    expect(await database.read('PRAGMA journal_mode')).toEqual([{ journal_mode: 'delete' }])
  })
})

/** Only root can start processes as another user and mount file systems. */
const skipUnlessRoot = ({ skip }: TestContext) => skip(process.getuid?.() !== 0, 'not applicable: needs root')

describe('as another user', () => {
  beforeEach(skipUnlessRoot)
  const spawnAsNobody = (dir: string, umask = 0o022): Promise<LockWorker> =>
    spawnLockWorker({ locksmith: { url: `file:${dir}` }, module: AS_NOBODY }, { env: { UMASK: `${umask}` } })

  test.each(['empty', 'in use'])('rejects a directory that only its owner can write to: %s', async (state) => {
    const dir = createTempDir()
    chmodSync(dir, 0o755)
    const locksmith = createLocksmith(dir)
    if (state === 'in use') await locksmith.acquire('k')
    const other = await spawnAsNobody(dir)
    await expectUnavailable(() => other.acquire({ name: 'k' }), dir, /no write permission/, /Use another directory|owner/)
  })

  test('rejects a directory that cannot be created in its parent', async () => {
    const parent = createTempDir()
    chmodSync(parent, 0o755)
    const other = await spawnAsNobody(join(parent, 'locks'))
    await expectUnavailable(() => other.acquire({ name: 'k' }), join(parent, 'locks'), /no write permission/)
  })

  test('shares a world-writable directory, with mutual exclusion and notifications', async () => {
    const dir = createTempDir()
    chmodSync(dir, 0o777)
    const other = await spawnAsNobody(dir, 0)
    const locksmith = createLocksmith(dir)
    await stopPolling(other)
    await other.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    expect(await locksmith.tryAcquire('k')).toBeNull()
    const next = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    const lock = await settles(Promise.all([next, other.release('mine')])).then(([acquired]) => acquired)
    const reacquired = other.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    await waitForWaiters(locksmith, 'k')
    await settles(Promise.all([reacquired, lock.release()]))
    const last = locksmith.acquire('k')
    await waitForWaiters(locksmith, 'k')
    await settles(Promise.all([last, other.process.kill()]))
  })
})

describe('on a separate file system', () => {
  beforeEach(skipUnlessRoot)

  /** Mounts a small file system until the test finishes. Containers may not be permitted to mount. */
  function mount(skip: (reason: string) => void): string {
    const dir = join(createTempDir('disk'), 'disk')
    mkdirSync(dir)
    try {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', dir], { stdio: 'pipe' })
    } catch (error) {
      skip(`not applicable: cannot mount a file system: ${error}`)
    }
    onTestFinished(() => void execFileSync('umount', ['--lazy', dir]))
    return dir
  }

  test.for(['empty', 'used before'])('rejects locks if the file system is read-only: %s', async (state, { skip }) => {
    const disk = mount(skip)
    const dir = join(disk, 'locks')
    if (state === 'used before') {
      const before = await spawnLockWorker({ locksmith: { url: `file:${dir}` } })
      await before.acquire({ name: 'k' })
      await before.close()
      await before.process.kill()
    }
    execFileSync('mount', ['-o', 'remount,ro', disk])
    await expectUnavailable(() => createLocksmith(dir).acquire('k'), dir, /is read-only/, /another directory/)
  })

  test('reports a disk that is full from the start, and acquires the lock once space is available', async ({ skip }) => {
    const disk = mount(skip)
    fill(disk)
    const locksmith = createLocksmith(join(disk, 'locks'))
    startWaitsAtFirstReply()
    const waiting = locksmith.acquire('k', { waitMs: 30_000 })
    waiting.catch(() => {})
    const error = await getRejection(locksmith.acquire('k', { waitMs: 1_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/disk is full/) })
    expect(error.message).toContain(disk)
    rmSync(join(disk, 'full'))
    await waiting
  })

  test('keeps held locks when the disk fills up, and continues once space is available', async ({ skip }) => {
    const disk = mount(skip)
    const dir = join(disk, 'locks')
    const locksmith = createLocksmith(dir)
    const [holder, other] = (await spawnLockWorkers(dir, 2)) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 1_000 } })
    const next = other.acquire({ name: 'k' })
    await waitForWaiters(locksmith, 'k')
    fill(disk)
    // Enough writes to use up the remaining space.
    const names = Array.from({ length: 2_000 }, (_, i) => `${i} ${'long'.repeat(50)}`)
    const error = await getRejection(Promise.all(names.map((name) => locksmith.acquire(name, { waitMs: 1_500 }))))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/disk is full/) })
    expect(await holder.getState('mine')).toMatchObject({ held: true })

    rmSync(join(disk, 'full'))
    expect(await holder.release('mine')).toMatchObject({ released: true })
    await settles(next)
  })

  function fill(disk: string): void {
    for (const bytes of [65_536, 4_096, 1]) {
      try {
        for (;;) writeFileSync(join(disk, 'full'), Buffer.alloc(bytes), { flag: 'a' })
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
      }
    }
  }
})
