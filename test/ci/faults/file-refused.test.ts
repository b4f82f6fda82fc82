import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, type TestContext, test } from 'vitest'
import { OtherDatabase } from '../../support/file/databases.js'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { errorOf, waitersOf } from '../../support/locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { stopPolling } from '../../support/processes/polling.js'
import { useWorkers } from '../../support/processes/processes.js'
import { settles } from '../../support/util/settles.js'

/** Folders that locks can't be kept in. Whoever asks is told at once: which folder, what is wrong with it, and what to do. */

const makeLocksmith = useFolders()
useWorkers()

const AS_NOBODY = new URL('../../support/file/as-nobody.mjs', import.meta.url).href

/** Though there is all the time in the world to wait. */
async function expectRefusal(acquire: () => Promise<unknown>, folder: string, ...words: RegExp[]): Promise<void> {
  const error = await settles(errorOf(acquire()))
  expect(error).toMatchObject({ name: 'LockUnavailableError', code: 'LOCK_UNAVAILABLE' })
  for (const word of [folder, ...words]) expect(error.message).toMatch(word)
}

/** A folder in which somebody has written `locks.db`. */
async function folderWith(...sql: string[]): Promise<{ folder: string; database: OtherDatabase }> {
  const folder = tempFolder()
  const database = new OtherDatabase(join(folder, 'locks.db'))
  for (const statement of sql) await database.run(statement)
  return { folder, database }
}

describe('refused is', () => {
  test.each(['', '/locks'])('a path that is a file, or leads through one (%j)', async (below) => {
    const file = join(tempFolder(), 'file')
    writeFileSync(file, 'mine')
    await expectRefusal(() => makeLocksmith(file + below).acquire('k'), file, /is a file/, /folder of their own/)
    expect(readFileSync(file, 'utf8')).toBe('mine')
  })

  test('a locks.db that is no database, until it is deleted', async () => {
    const folder = tempFolder()
    const file = join(folder, 'locks.db')
    writeFileSync(file, 'not a database, and long enough to seem to be one. '.repeat(100))
    const locksmith = makeLocksmith(folder)
    await expectRefusal(() => locksmith.acquire('k'), folder, /locks\.db/, /damaged/, /delete it/)
    rmSync(file)
    await locksmith.acquire('k')
  })

  test('one of a newer format', async () => {
    const folder = tempFolder()
    await makeLocksmith(folder).using('k', () => {})
    const database = new OtherDatabase(join(folder, 'locks.db'))
    await database.run('PRAGMA user_version = 99')
    await expectRefusal(() => makeLocksmith(folder).acquire('k'), folder, /format 99/, /[Uu]pdate/)
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 99 }])
  })

  test.each(['users', 'names'])('the database of another program, which has a table %j, and is left alone', async (table) => {
    const { folder, database } = await folderWith(`CREATE TABLE ${table} (first, last)`, `INSERT INTO ${table} VALUES ('Ada', 'Lovelace')`)
    await expectRefusal(() => makeLocksmith(folder).acquire('k'), folder, /another program/)
    expect(await database.read('SELECT name FROM sqlite_master')).toEqual([{ name: table }])
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 0 }])
    expect(await database.read('PRAGMA journal_mode')).toEqual([{ journal_mode: 'delete' }])
  })
})

/** Only root can start programs of others, and mount. */
const needRoot = ({ skip }: TestContext) => skip(process.getuid?.() !== 0, 'not applicable: needs root')

describe('for another user', () => {
  beforeEach(needRoot)
  const spawnNobody = (folder: string, umask = 0o022): Promise<LockWorker> =>
    spawnLockWorker({ locksmith: { url: `file:${folder}` }, module: AS_NOBODY }, { env: { UMASK: `${umask}` } })

  test.each(['empty', 'in use'])('a folder that only its owner may write to is refused: %s', async (state) => {
    const folder = tempFolder()
    chmodSync(folder, 0o755)
    const locksmith = makeLocksmith(folder)
    if (state === 'in use') await locksmith.acquire('k')
    const other = await spawnNobody(folder)
    await expectRefusal(() => other.acquire({ name: 'k' }), folder, /may not write/, /[Cc]hoose another folder|owner/)
  })

  test('nor can a folder be made where others may not write', async () => {
    const parent = tempFolder()
    chmodSync(parent, 0o755)
    const other = await spawnNobody(join(parent, 'locks'))
    await expectRefusal(() => other.acquire({ name: 'k' }), join(parent, 'locks'), /may not write/)
  })

  test('a folder that all may write to is shared: they exclude and wake each other', async () => {
    const folder = tempFolder()
    chmodSync(folder, 0o777)
    const other = await spawnNobody(folder, 0)
    const locksmith = makeLocksmith(folder)
    await stopPolling(other)
    await other.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    expect(await locksmith.tryAcquire('k')).toBeNull()
    const next = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    const lock = await settles(Promise.all([next, other.release('mine')])).then(([got]) => got)
    const back = other.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 600_000 } })
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([back, lock.release()]))
    const last = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([last, other.process.kill()]))
  })
})

describe('on a disk of its own', () => {
  beforeEach(needRoot)

  /** A small file system, which goes when the test has finished. Containers may not be allowed to have one. */
  function mount(skip: (reason: string) => void): string {
    const folder = join(tempFolder('disk'), 'disk')
    mkdirSync(folder)
    try {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', folder], { stdio: 'pipe' })
    } catch (error) {
      skip(`not applicable: nothing can be mounted here: ${error}`)
    }
    onTestFinished(() => void execFileSync('umount', ['--lazy', folder]))
    return folder
  }

  test.for(['empty', 'used before'])('that can only be read, locks are refused: %s', async (state, { skip }) => {
    const disk = mount(skip)
    const folder = join(disk, 'locks')
    if (state === 'used before') {
      // In another process, because the driver for Node.js 20 keeps its files open until garbage collection.
      const before = await spawnLockWorker({ locksmith: { url: `file:${folder}` } })
      await before.acquire({ name: 'k' })
      await before.close()
      await before.process.kill()
    }
    execFileSync('mount', ['-o', 'remount,ro', disk])
    await expectRefusal(() => makeLocksmith(folder).acquire('k'), folder, /can only be read/, /another folder/)
  })

  test('that is full from the start, one is told so, and has the lock when there is room', async ({ skip }) => {
    const disk = mount(skip)
    fill(disk)
    const locksmith = makeLocksmith(join(disk, 'locks'))
    const waiting = locksmith.acquire('k', { waitMs: 30_000 })
    waiting.catch(() => {})
    const error = await errorOf(locksmith.acquire('k', { waitMs: 1_000 }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/disk is full/) })
    expect(error.message).toContain(disk)
    rmSync(join(disk, 'full'))
    await waiting
  })

  test('that becomes full, what is held stays held, and all goes on when there is room', async ({ skip }) => {
    const disk = mount(skip)
    const folder = join(disk, 'locks')
    const locksmith = makeLocksmith(folder)
    const [holder, other] = (await spawnCrew(folder, 2)) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: { ttlMs: 1_000 } })
    const next = other.acquire({ name: 'k' })
    await waitersOf(locksmith, 'k')
    fill(disk)
    // As many changes as it takes until there is no room for another.
    const names = Array.from({ length: 2_000 }, (_, i) => `${i} ${'long'.repeat(50)}`)
    const error = await errorOf(Promise.all(names.map((name) => locksmith.acquire(name, { waitMs: 1_500 }))))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/disk is full/) })
    expect(await holder.look('mine')).toMatchObject({ held: true })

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
