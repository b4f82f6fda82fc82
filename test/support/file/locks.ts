import { afterEach } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { MODE_OPTIONS } from '../mode.mjs'
import { type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'

/** Returns a function that creates locksmiths on the SQLite store in a directory. They are closed after each test. */
export function useFileLocksmiths(): (dir: string, options?: LocksmithOptions) => Locksmith {
  // The SQLite store does not batch and rejects `batchLimit`. Child processes inherit the variable.
  const { batchLimit: _, ...mode } = MODE_OPTIONS
  process.env.HALOCKSMITH_TEST_OPTIONS = JSON.stringify(mode)
  const locksmiths: Locksmith[] = []
  afterEach(async () => {
    await Promise.all(locksmiths.splice(0).map((locksmith) => locksmith.close()))
  })
  return (dir, options = {}) => {
    const locksmith = createLocksmith({ ...mode, url: `file:${dir}`, ...options })
    locksmiths.push(locksmith)
    return locksmith
  }
}

/** Starts lock workers that share one lock directory. */
export function spawnLockWorkers(dir: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url: `file:${dir}`, ...options } })))
}
