import { afterEach } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { MODE } from '../mode.mjs'
import { type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'

/** Lets the tests of a file lock in folders; the locksmiths are closed after each test. */
export function useFolders(): (folder: string, options?: LocksmithOptions) => Locksmith {
  // Nothing is sent in batches to a file, and the option is refused. Processes inherit it.
  const { batchLimit: _, ...mode } = MODE
  process.env.HALOCKSMITH_TEST_OPTIONS = JSON.stringify(mode)
  const open: Locksmith[] = []
  afterEach(async () => {
    await Promise.all(open.splice(0).map((locksmith) => locksmith.close()))
  })
  return (folder, options = {}) => {
    const locksmith = createLocksmith({ ...mode, url: `file:${folder}`, ...options })
    open.push(locksmith)
    return locksmith
  }
}

/** Starts processes that all lock in one folder. */
export function spawnCrew(folder: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url: `file:${folder}`, ...options } })))
}
