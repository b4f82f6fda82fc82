import { expect, test, vi } from 'vitest'
import type { LockManager } from '../../../../src/locksmith/lock-manager.js'
import { applyShorterInterval } from '../../../../src/locksmith/once/shorter-interval.js'
import { FakeClock } from '../../../../src/testing/index.js'

const HOUR_MS = 3_600_000

test('remembers the checks of 1,000 jobs, and then forgets the oldest', async () => {
  const clock = new FakeClock()
  const lookUp = vi.fn(async (_name: string) => HOUR_MS)
  const manager = { clock, isClosed: false, services: { store: { getResultTtlMs: lookUp } } } as unknown as LockManager
  const skipHourlyJobs = (...names: string[]) =>
    Promise.all(names.map((name) => applyShorterInterval(manager, { name, everyMs: HOUR_MS, tickAtMs: clock.now() }, 'r1')))

  const names = Array.from({ length: 1_000 }, (_, index) => `job ${index}`)
  await skipHourlyJobs(...names)
  await skipHourlyJobs(...names)
  expect(lookUp).toHaveBeenCalledTimes(1_000)

  lookUp.mockClear()
  await skipHourlyJobs('new job', 'job 1', 'job 0')
  expect(lookUp.mock.calls).toEqual([['new job'], ['job 0']])
})
