import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Locksmith } from '../../../../src/index.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../../support/file/locks.js'
import { createTempDir } from '../../../support/file/temp-dir.js'
import { checkIntervals, readHoldRecords } from '../../../support/histories/history.js'
import { waitForWaiters } from '../../../support/locksmiths.js'
import { createTempFile, expectNoFailures, startCycles } from '../../../support/processes/contention.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { HANG_MS, settles } from '../../../support/util/settles.js'

/** The lock directory is copied, deleted or replaced while processes use it. */

const createLocksmith = useFileLocksmiths()
const spawnWorker = useWorkers()

const READER_SCRIPT = new URL('../../../support/file/directory-reader.mjs', import.meta.url)
const SCRIPTS = new URL('../../../support/file/holder-scenarios.mjs', import.meta.url)

const LONG_LEASE = { ttlMs: 600_000 }

test('is unaffected when another process backs up the directory', async () => {
  const dir = createTempDir()
  const historyFile = createTempFile('history')
  const workers = await spawnLockWorkers(dir, 3)
  await spawnWorker(READER_SCRIPT, { dir }).next('reads')
  // Every hold is brief, so a timeout means that a release was lost.
  const job = { names: ['a'], forMs: 4_000, witnessFile: historyFile, options: { ...LONG_LEASE, waitMs: HANG_MS } }
  expectNoFailures(await startCycles(workers, () => job))
  expect(checkIntervals(readHoldRecords(historyFile), 1)).toMatchObject({ maxPermitsInUse: 1, violations: [] })
})

test('does not carry held locks over to a copy of the directory', async () => {
  const dir = join(createTempDir(), 'locks')
  const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  for (const name of ['a', 'b']) await holder.acquire({ name, handle: name, options: LONG_LEASE })
  execFileSync('cp', ['-a', dir, `${dir}-copy`])

  const [original, copy] = [createLocksmith(dir), createLocksmith(`${dir}-copy`)]
  const lock = await settles(copy.acquire('a'))
  expect(await copy.tryAcquire('a')).toBeNull()
  // The original and the copy do not affect each other.
  expect(await original.tryAcquire('a')).toBeNull()
  expect(await holder.release('a')).toMatchObject({ released: true })
  expect(await holder.getState('b')).toMatchObject({ held: true })
  expect(lock.state).toBe('held')
})

describe('preserves mutual exclusion when', () => {
  /** Waits for a held lock for longer than it takes to detect a dead holder, and returns whether the wait timed out. */
  const staysLocked = (locksmith: Locksmith) =>
    locksmith.acquire('k', { waitMs: 3_000 }).then(
      () => false,
      ({ code }) => code === 'LOCK_TIMEOUT',
    )

  test('the holder reads the files in the directory, as for a backup', async () => {
    const dir = createTempDir()
    const program = spawnWorker(SCRIPTS, { dir, scenario: 'reads the files of the directory' })
    await program.next('acquired')
    program.send({ type: 'continue' })
    await program.next('done')
    const locksmith = createLocksmith(dir)
    expect((await locksmith.query()).held).toHaveLength(1)
    expect(await locksmith.tryAcquire('k')).toBeNull()
    expect(await staysLocked(locksmith)).toBe(true)
  })

  test('all files that look unused are removed', async () => {
    const dir = createTempDir()
    const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: LONG_LEASE })
    for (const file of readdirSync(dir)) if (!file.startsWith('locks.db')) rmSync(join(dir, file))
    const isStillHeld = await staysLocked(createLocksmith(dir))
    // If another process acquired the lock, the holder must have detected the loss.
    expect((await holder.getState('mine')).held).toBe(isStillHeld)
  })
})

describe('while processes are running, the directory is', () => {
  /** Stops the workers meanwhile. A health check would create its files again in the emptied directory, which could then not be removed. */
  async function deleteDirectory(dir: string, workers: readonly LockWorker[]): Promise<void> {
    await Promise.all(workers.map((worker) => worker.process.pause()))
    rmSync(dir, { recursive: true })
    for (const worker of workers) worker.process.resume()
  }

  const CHANGES: Record<string, (dir: string, workers: readonly LockWorker[]) => unknown> = {
    deleted: deleteDirectory,
    'moved away': (dir) => renameSync(dir, `${dir}-old`),
    'replaced by an empty directory': (dir) => {
      renameSync(dir, `${dir}-old`)
      mkdirSync(dir)
    },
    emptied: (dir) => execFileSync('find', [dir, '-mindepth', '1', '-delete']),
  }

  test.each(Object.entries(CHANGES))('%s: holders are notified, waiters continue, and mutual exclusion is restored', async (_, change) => {
    const dir = join(createTempDir(), 'locks')
    const locksmith = createLocksmith(dir)
    const [holder, waiter] = (await spawnLockWorkers(dir, 2)) as [LockWorker, LockWorker]
    await holder.acquire({ name: 'k', handle: 'mine', options: LONG_LEASE })
    const waiting = [waiter.acquire({ name: 'k', handle: 'next' }), locksmith.acquire('k')]
    await waitForWaiters(locksmith, 'k', 2)
    await change(dir, [holder, waiter])

    const [lost, first] = await settles(Promise.all([holder.waitForLoss('mine', 30_000), Promise.race(waiting)]))
    expect(lost.error.code).toBe('LOCK_LOST')
    // There is a single holder again, for both new and existing processes.
    const [late] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    expect(await late.tryAcquire({ name: 'k' })).toBeNull()
    expect(await holder.tryAcquire({ name: 'k' })).toBeNull()
    if ('release' in first) await first.release()
    else await waiter.release('next')
    await settles(Promise.all(waiting))
  })

  test('deleted while no lock is held: the next acquire recreates it', async () => {
    const dir = join(createTempDir(), 'locks')
    const locksmith = createLocksmith(dir)
    const [other] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
    await other.acquire({ name: 'k', handle: 'mine' })
    await other.release('mine')
    await locksmith.using('k', () => {})
    await deleteDirectory(dir, [other])
    const lock = await locksmith.acquire('k')
    expect(await other.tryAcquire({ name: 'k' })).toBeNull()
    await lock.release()
    expect(await other.tryAcquire({ name: 'k' })).not.toBeNull()
  })
})
