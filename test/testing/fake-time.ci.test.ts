import { afterEach, describe, expect, test, vi } from 'vitest'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { monotonicMs, setImmediate } from '../../src/util/time/native-timers.js'
import { useLocksmiths } from '../support/locksmiths.js'

// The result of a user's test with fake time does not depend on how long its code computes.

const openLocksmith = useLocksmiths()
afterEach(() => void vi.useRealTimers())

/** Blocks the event loop for longer than a time slice. */
function compute(): void {
  for (const untilMs = monotonicMs() + 5; monotonicMs() < untilMs; );
}

function useFakeTimers() {
  vi.useFakeTimers()
  const store = new TestStore()
  return { store, advance: (ms: number) => vi.advanceTimersByTimeAsync(ms) }
}

function useFakeClock() {
  const clock = new FakeClock()
  return { store: new TestStore({ clock }), advance: (ms: number) => clock.advance(ms) }
}

describe.each([
  ['fake timers', useFakeTimers],
  ['a FakeClock', useFakeClock],
])('with %s,', (_, useFakeTime) => {
  function setUp() {
    const { store, advance } = useFakeTime()
    const sleep = (ms: number) => new Promise<void>((resolve) => store.clock.after(ms, resolve))
    return { locksmith: openLocksmith({ store }), advance, sleep }
  }

  test('no time passes while jobs compute under their locks', async () => {
    const { locksmith, advance, sleep } = setUp()
    let doneCount = 0
    const encode = async (user: string) => {
      for (let step = 0; step < 12; step++) await locksmith.using(`user:${user}`, compute)
      await locksmith.semaphore('encoders', 2).using(() => sleep(1_000))
      doneCount += 1
    }
    for (const user of ['a', 'b', 'c']) void encode(user)
    await advance(1_000)
    expect(doneCount).toBe(2)
    await advance(1_000)
    expect(doneCount).toBe(3)
  })

  test('no time passes while a lock is handed to a thousand callers, in their order', async () => {
    const { locksmith, advance } = setUp()
    const callers = Array.from({ length: 1_000 }, (_, i) => i)
    const order: number[] = []
    for (const caller of callers) void locksmith.using('job', () => order.push(caller))
    await advance(0)
    expect(order).toEqual(callers)
  })

  test('a large query() resolves in the same tick', async () => {
    const { locksmith, advance } = setUp()
    const locks = await Promise.all(Array.from({ length: 5_000 }, (_, i) => locksmith.acquire(`job:${i}`)))
    await advance(0)
    let hasYielded = false
    setImmediate(() => (hasYielded = true))
    for (let round = 0; round < 5; round++) expect((await locksmith.query()).held).toHaveLength(locks.length)
    expect(hasYielded).toBe(false)
    await Promise.all(locks.map((lock) => lock.release()))
  })

  test.each([{}, { maxWeight: 10_000, concurrency: 10 }])(
    'thousands of calls start in their window of a limiter with %j',
    async (limits) => {
      const { locksmith, advance } = setUp()
      const limiter = createRateLimiter(locksmith, 'api', { windowMs: 60_000, maxCalls: 2_000, ...limits })
      let [startedCount, refusedCount] = [0, 0]
      for (let i = 0; i < 3_000; i++) void limiter.using(() => (startedCount += 1))
      await advance(0)
      expect(startedCount).toBe(2_000)
      for (let i = 0; i < 10; i++) void limiter.tryUsing(() => {}).then(({ ran }) => (refusedCount += ran ? 0 : 1))
      await advance(0)
      expect(refusedCount).toBe(10)
      await advance(62_000)
      expect(startedCount).toBe(3_000)
    },
  )

  test.each([1, 3])('%d endless loops on one lock do not starve the event loop, and later requests take no time again', async (count) => {
    const { locksmith, advance } = setUp()
    let [isRunning, runCount] = [true, 0]
    const loops = Array.from({ length: count }, async () => {
      while (isRunning) await locksmith.using('job', () => (runCount += 1))
    })
    await advance(0)
    const firstRunCount = runCount
    for (let step = 0; step < 3; step++) await advance(1)
    // Only the first tick is long.
    expect(runCount - firstRunCount).toBeLessThan(firstRunCount)
    isRunning = false
    await Promise.all(loops)
    for (let tick = 0; tick < 2; tick++) await new Promise((resolve) => setImmediate(resolve))

    let hasYielded = false
    setImmediate(() => (hasYielded = true))
    for (let step = 0; step < 3; step++) await locksmith.using('job', compute)
    expect(hasYielded).toBe(false)
  })
})
