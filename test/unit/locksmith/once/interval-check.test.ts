import { expect, test, vi } from 'vitest'
import type { LockManager } from '../../../../src/locksmith/lock-manager.js'
import { checkInterval } from '../../../../src/locksmith/once/interval-check.js'
import { FakeClock } from '../../../../src/testing/index.js'

const HOUR_MS = 3_600_000

/** @param ttlMs the remaining time of every cached result */
function setUp(ttlMs: number) {
  const clock = new FakeClock()
  const lookUp = vi.fn(async (_name: string) => ttlMs)
  const warn = vi.fn()
  const manager = { clock, isClosed: false, services: { store: { getResultTtlMs: lookUp } }, warnings: { warn } }
  const skipHourlyJobs = async (...names: string[]) => {
    for (const name of names) checkInterval(manager as unknown as LockManager, name, HOUR_MS)
    await clock.advance(0)
  }
  return { lookUp, warn, skipHourlyJobs }
}

test('warns about a job whose cached result outlasts its interval', async () => {
  const { warn, skipHourlyJobs } = setUp(2 * HOUR_MS)
  await skipHourlyJobs('sync')
  expect(warn.mock.calls).toEqual([['JOB_SKIPPED', expect.stringContaining('is skipped for another 7200000 ms'), 'sync']])
})

test('remembers the lookups of 1,000 jobs, and then forgets the oldest', async () => {
  const { lookUp, skipHourlyJobs } = setUp(HOUR_MS)
  const names = Array.from({ length: 1_000 }, (_, index) => `job ${index}`)
  await skipHourlyJobs(...names)
  await skipHourlyJobs(...names)
  expect(lookUp).toHaveBeenCalledTimes(1_000)

  lookUp.mockClear()
  await skipHourlyJobs('new job', 'job 1', 'job 0')
  expect(lookUp.mock.calls).toEqual([['new job'], ['job 0']])
})
