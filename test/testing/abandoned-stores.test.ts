import { afterEach, expect, test, vi } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { TestStore } from '../../src/testing/index.js'
import { getRejection } from '../support/locksmiths.js'

// A user's test that ends with holders and waiters must not affect the fake timers of later tests.

afterEach(() => void vi.useRealTimers())

function startNextTest(): void {
  vi.useRealTimers()
  vi.useFakeTimers({ loopLimit: 200 })
}

async function runAllTimersOnNewStore(): Promise<void> {
  const job = () => new Promise((resolve) => setTimeout(resolve, 1_000, 'done'))
  const running = createLocksmith({ store: new TestStore() }).using('report', job)
  await vi.runAllTimersAsync()
  expect(await running).toBe('done')
}

test.each(['real', 'fake'])('a lock that was left held under %s timers is not renewed by later fake timers', async (timers) => {
  if (timers === 'fake') vi.useFakeTimers()
  await createLocksmith({ store: new TestStore() }).acquire('report')
  for (let i = 0; i < 2; i++) {
    startNextTest()
    await runAllTimersOnNewStore()
  }
})

test('an abandoned waiter times out once real timers are back, so that the process can exit', async () => {
  vi.useFakeTimers()
  const locksmith = createLocksmith({ store: new TestStore() })
  // The real clock is ahead of the fake one by the uptime of this process, which must not end the lease.
  await locksmith.acquire('report', { ttlMs: 86_400_000 })
  const waiting = getRejection(locksmith.acquire('report', { waitMs: 50 }))
  await vi.advanceTimersByTimeAsync(1)
  startNextTest()
  await runAllTimersOnNewStore()
  vi.useRealTimers()
  expect(await waiting).toMatchObject({ code: expect.stringMatching(/^LOCK_/) })
})

test('stores that several tests share follow the fake timers of each', async () => {
  vi.useFakeTimers()
  const locksmiths = [new TestStore(), new TestStore()].map((store) => createLocksmith({ store }))
  const locks = await Promise.all(locksmiths.map((locksmith) => locksmith.acquire('report')))
  startNextTest()
  expect(locks.map(({ state }) => state)).toEqual(['held', 'held'])
  await vi.advanceTimersByTimeAsync(120_000)
  expect(locks.map(({ state }) => state)).toEqual(['held', 'held'])
})
