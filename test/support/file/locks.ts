import type { Locksmith, LocksmithOptions } from '../../../src/index.js'
import { useLocksmiths } from '../locksmiths.js'
import { type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'

/** Returns a function that creates locksmiths on the SQLite store in a directory. They are closed after each test. */
export function useFileLocksmiths(): (dir: string, options?: LocksmithOptions) => Locksmith {
  const create = useLocksmiths()
  return (dir, options) => create({ url: `file:${dir}`, ...options })
}

/** Starts lock workers that share one lock directory. */
export function spawnLockWorkers(dir: string, count: number, options: LocksmithOptions = {}): Promise<LockWorker[]> {
  return Promise.all(Array.from({ length: count }, () => spawnLockWorker({ locksmith: { url: `file:${dir}`, ...options } })))
}
