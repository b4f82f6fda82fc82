import { afterEach, expect } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { MODE } from '../mode.mjs'
import { type LockWorker, spawnLockWorker } from '../processes/lock-worker.js'
import { withStandstill } from '../processes/standstill.js'
import { until } from '../util/until.js'

/** After a holder's death the next one has its lock within this time, whatever the lease. */
export const HEIR_MS = 1_000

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

/** Far beyond any bound that a test sets: what is not there by then never comes. */
const HANGS_MS = 10_000

/**
 * Resolves to what `work` does, which takes no longer than this on a machine that runs. Only for a time limit that the library promises:
 * `settles()` catches a hang, and `stopPolling()` shows a wake-up.
 */
export async function expectWithin<T>(mostMs: number, work: () => Promise<T>): Promise<T> {
  const sinceMs = performance.now()
  const { result, standstillMs } = await withStandstill(() => settled(work(), mostMs + HANGS_MS))
  expect(performance.now() - sinceMs).toBeLessThan(mostMs + standstillMs)
  return result
}

/** The promise, or an error that says that it hangs. */
async function settled<T>(promise: Promise<T>, timeoutMs: number): Promise<T> {
  let isSettled = false
  promise.then(
    () => (isSettled = true),
    () => (isSettled = true),
  )
  await until(() => isSettled, { timeoutMs, what: 'it is done' })
  return promise
}
