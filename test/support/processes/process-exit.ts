import { expect } from 'vitest'
import type { Locksmith, LocksmithOptions } from '../../../src/index.js'
import type { TestRedis } from '../servers/redis.js'
import { useWorkers, type Worker } from './processes.js'

/** The points after a release at which a process may call `process.exit()`. */
export const EXIT_TIMINGS = ['at once', 'in the same turn', 'in the next turn']

/**
 * Returns functions that run the scenarios of `test/support/processes/workers/exit-scenarios.cjs`.
 *
 * @param createLocksmith creates locksmiths in the test process
 */
export function useExitScenarios(redis: TestRedis, createLocksmith: (options?: LocksmithOptions) => Locksmith) {
  const spawnWorker = useWorkers()
  const run = (scenario: string, env: Record<string, string> = {}): Worker =>
    spawnWorker('exit-scenarios.cjs', {}, { env: { REDIS_URL: redis.url, SCENARIO: scenario, ...env } })
  return {
    run,
    /** Asserts that a lock is free after a process has released it and exited. */
    async expectFree(options: LocksmithOptions, env: Record<string, string>): Promise<void> {
      const worker = run('releases and exits', { LOCKSMITH: JSON.stringify(options), ...env })
      expect(await worker.exited).toEqual({ code: null, signal: 'SIGKILL' })
      const lock = await createLocksmith(options).acquire('k', { waitMs: 5_000 })
      await lock.release()
    },
  }
}
