import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { spawnCrew, useFolders } from '../../support/file/locks.js'
import { tempFolder } from '../../support/file/sqlite.js'
import { checkIntervals, readHistory } from '../../support/histories/history.js'
import { waitersOf } from '../../support/locksmiths.js'
import { cycle, expectNoTrouble, tempFile } from '../../support/processes/contention.js'
import type { LockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { HANG_MS, settles } from '../../support/util/settles.js'

/** The folder is copied, deleted or replaced while processes lock in it. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()

const READING = new URL('../../support/file/reading.mjs', import.meta.url)
const SCRIPTS = new URL('../../support/file/scripts.mjs', import.meta.url)

const LONG = { ttlMs: 600_000 }

test('a backup of the folder by another process disturbs nobody', async () => {
  const folder = tempFolder()
  const witnessFile = tempFile('history')
  const crew = await spawnCrew(folder, 3)
  await spawnWorker(READING, { folder }).next('reads')
  // Nobody is inside for more than a moment: whoever times out has waited for a release that was lost.
  const job = { names: ['a'], forMs: 4_000, witnessFile, options: { ...LONG, waitMs: HANG_MS } }
  expectNoTrouble(await cycle(crew, () => job))
  expect(checkIntervals(readHistory(witnessFile), 1)).toMatchObject({ maxInside: 1, violations: [] })
})

test('a copy of a folder has none of the locks that were held there', async () => {
  const folder = join(tempFolder(), 'locks')
  const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
  for (const name of ['a', 'b']) await holder.acquire({ name, handle: name, options: LONG })
  execFileSync('cp', ['-a', folder, `${folder}-copy`])

  const [original, copy] = [makeLocksmith(folder), makeLocksmith(`${folder}-copy`)]
  const lock = await settles(copy.acquire('a'))
  expect(await copy.tryAcquire('a')).toBeNull()
  // Nobody of the original is touched, nor is the copy by what they do.
  expect(await original.tryAcquire('a')).toBeNull()
  expect(await holder.release('a')).toMatchObject({ released: true })
  expect(await holder.look('b')).toMatchObject({ held: true })
  expect(lock.state).toBe('held')
})

describe('a holder is alone, though', () => {
  /** Waits for a lock that somebody has, for longer than it takes to find out that its holder is dead. */
  const isTaken = (locksmith: Locksmith) =>
    locksmith.acquire('k', { waitMs: 3_000 }).then(
      () => false,
      ({ code }) => code === 'LOCK_TIMEOUT',
    )

  test('it reads the files there itself, as for a backup', async () => {
    const folder = tempFolder()
    const program = spawnWorker(SCRIPTS, { folder, does: 'reads the files of the folder' })
    await program.next('has it')
    program.send({ type: 'go on' })
    await program.next('did it')
    const locksmith = makeLocksmith(folder)
    expect((await locksmith.query()).held).toHaveLength(1)
    expect(await locksmith.tryAcquire('k')).toBeNull()
    expect(await isTaken(locksmith)).toBe(true)
  })

  test('somebody removes all that seems to be unused there', async () => {
    const folder = tempFolder()
    const [holder] = (await spawnCrew(folder, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: LONG })
    for (const file of readdirSync(folder)) if (!file.startsWith('locks.db')) rmSync(join(folder, file))
    const isKept = await isTaken(makeLocksmith(folder))
    // If another has got it, the holder must know.
    expect((await holder.look('mine')).held).toBe(isKept)
  })
})

describe('under running processes the folder is', () => {
  const CHANGES: Record<string, (folder: string) => void> = {
    deleted: (folder) => rmSync(folder, { recursive: true }),
    'moved away': (folder) => renameSync(folder, `${folder}-old`),
    'replaced by an empty one': (folder) => {
      renameSync(folder, `${folder}-old`)
      mkdirSync(folder)
    },
    'emptied, but for itself': (folder) => execFileSync('find', [folder, '-mindepth', '1', '-delete']),
  }

  test.each(Object.entries(CHANGES))('%s: holders are told, waiters go on, and exclude each other again', async (_, change) => {
    const folder = join(tempFolder(), 'locks')
    const locksmith = makeLocksmith(folder)
    const [holder, waiter] = (await spawnCrew(folder, 2)) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: LONG })
    const waiting = [waiter.acquire({ name: 'k', handle: 'next' }), locksmith.acquire('k')]
    await waitersOf(locksmith, 'k', 2)
    change(folder)

    const [lost, first] = await settles(Promise.all([holder.lost('mine', 30_000), Promise.race(waiting)]))
    expect(lost.error.code).toBe('LOCK_LOST')
    // Again there is one holder, by whichever way one comes.
    const [late] = (await spawnCrew(folder, 1)) as [LockWorker]
    expect(await late.tryAcquire({ name: 'k' })).toBeNull()
    expect(await holder.tryAcquire({ name: 'k' })).toBeNull()
    if ('release' in first) await first.release()
    else await waiter.release('next')
    await settles(Promise.all(waiting))
  })

  test('deleted while nobody holds a lock: the next acquire makes it again', async () => {
    const folder = join(tempFolder(), 'locks')
    const locksmith = makeLocksmith(folder)
    const [other] = (await spawnCrew(folder, 1)) as [LockWorker]
    await other.acquire({ name: 'k', handle: 'mine' })
    await other.release('mine')
    await locksmith.using('k', () => {})
    rmSync(folder, { recursive: true })
    const lock = await locksmith.acquire('k')
    expect(await other.tryAcquire({ name: 'k' })).toBeNull()
    await lock.release()
    expect(await other.tryAcquire({ name: 'k' })).not.toBeNull()
  })
})
