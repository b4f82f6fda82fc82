import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { PollScheduler, PollTimer } from '../../../src/acquire/poll-timer.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'

let clock: FakeClock
let polls: ('all' | 'one')[]
let scheduler: PollScheduler
let timer: PollTimer

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  scheduler = new PollScheduler(clock)
  polls = []
  timer = new PollTimer(scheduler, (scope) => polls.push(scope))
})

afterEach(() => {
  vi.restoreAllMocks()
})

describe('the periodic poll', () => {
  test('polls all claims once', async () => {
    timer.pollWithin(1_000)
    await clock.advance(899)
    expect(polls).toEqual([])
    await clock.advance(1)
    expect(polls).toEqual(['all'])
    await clock.advance(10_000)
    expect(polls).toHaveLength(1)
    expect(clock.pending).toBe(0)
  })

  test.each([
    [900, 0, 720],
    [900, 0.999, 899.82],
    // Longer delays are rounded down to a multiple of 50 ms.
    [1_000, 0, 800],
    [1_000, 0.999, 950],
    [2_000, 0.62, 1_800],
  ])('fires at 80 to 100 %% of the delay: %d ms, random %d', async (delayMs, random, atMs) => {
    vi.mocked(Math.random).mockReturnValue(random)
    timer.pollWithin(delayMs)
    await clock.advance(atMs - 0.1)
    expect(polls).toEqual([])
    await clock.advance(0.2)
    expect(polls).toHaveLength(1)
  })

  test('is coalesced for names whose claims arrived at different times', async () => {
    const firedAtMs: number[] = []
    for (const [i, random] of [0.41, 0.42, 0.45, 0.46].entries()) {
      await clock.advance(i)
      vi.mocked(Math.random).mockReturnValue(random)
      new PollTimer(scheduler, () => firedAtMs.push(clock.now())).pollWithin(2_000)
    }
    await clock.advance(2_000)
    expect(firedAtMs).toHaveLength(4)
    expect(new Set(firedAtMs).size).toBe(1)
  })

  test('fires half as often with more than 10,000 names', async () => {
    timer.pollPeriodically(2_000, 30_000)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
    for (let i = 0; i <= 10_000; i++) new PollTimer(scheduler, () => undefined).pollWithin(3_600_000)
    timer.pollPeriodically(2_000, 30_000)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
    await clock.advance(2_000)
    expect(polls).toEqual(['all', 'all'])
  })

  test('keeps the earliest requested deadline', async () => {
    timer.pollWithin(1_000)
    timer.pollWithin(5_000)
    await clock.advance(900)
    expect(polls).toHaveLength(1)
    timer.pollWithin(1_000)
    timer.pollWithin(100)
    await clock.advance(90)
    expect(polls).toHaveLength(2)
    await clock.advance(10_000)
    expect(polls).toHaveLength(2)
  })
})

describe('names that keep waiting', () => {
  /** Starts waiting for names at different times, and returns the number of polls at each time during 10 later intervals. */
  async function countPolls(nameCount: number): Promise<number[]> {
    vi.restoreAllMocks()
    const counts = new Map<number, number>()
    for (let i = 0; i < nameCount; i++) {
      let lastPollMs = clock.now()
      const name: PollTimer = new PollTimer(scheduler, () => {
        if (clock.now() - lastPollMs > 2_000) throw new Error('Late poll')
        lastPollMs = clock.now()
        counts.set(lastPollMs, (counts.get(lastPollMs) ?? 0) + 1)
        void Promise.resolve().then(() => name.pollPeriodically(2_000, 30_000))
      })
      name.pollPeriodically(2_000, 30_000)
      if (i < 50) await clock.advance(37)
    }
    await clock.advance(6_000)
    counts.clear()
    await clock.advance(20_000)
    return [...counts.values()]
  }

  test('are polled together, once per interval', async () => {
    expect(await countPolls(50)).toEqual(Array(10).fill(50))
  })

  test('are polled in several groups if there are many', async () => {
    const counts = await countPolls(1_000)
    expect(counts).toHaveLength(40)
    expect(counts.reduce((sum, count) => sum + count)).toBe(10_000)
  })
})

describe('the poll at lease expiry', () => {
  test('polls one claim shortly after the lease of the holder expires', async () => {
    timer.pollAtLeaseExpiry(clock.now() + 500)
    await clock.advance(500)
    expect(polls).toEqual([])
    await clock.advance(11)
    expect(polls).toEqual(['one'])
    expect(clock.pending).toBe(0)
  })

  test('uses the most recently reported expiry', async () => {
    timer.pollAtLeaseExpiry(clock.now() + 500)
    timer.pollAtLeaseExpiry(clock.now() + 2_000)
    await clock.advance(1_999)
    expect(polls).toEqual([])
    await clock.advance(12)
    expect(polls).toEqual(['one'])
  })

  test('does not cancel a later periodic poll', async () => {
    timer.pollWithin(1_000)
    timer.pollAtLeaseExpiry(clock.now() + 500)
    await clock.advance(511)
    expect(polls).toEqual(['one'])
    await clock.advance(389)
    expect(polls).toEqual(['one', 'all'])
  })

  test('is merged into a periodic poll that is due at about the same time', async () => {
    timer.pollWithin(1_000)
    timer.pollAtLeaseExpiry(clock.now() + 950)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
  })

  test('fires immediately if the lease has already expired', async () => {
    timer.pollAtLeaseExpiry(clock.now() - 1_000)
    await clock.advance(0)
    expect(polls).toEqual(['one'])
  })
})

describe('the underlying timer', () => {
  test('is shared by all deadlines of a name', () => {
    timer.pollWithin(1_000)
    timer.pollAtLeaseExpiry(clock.now() + 100)
    timer.pollWithin(50)
    timer.pollAtLeaseExpiry(clock.now() + 5)
    expect(clock.pending).toBe(1)
  })

  test('is shared by all names', async () => {
    const others = Array.from({ length: 100 }, () => new PollTimer(scheduler, (scope) => polls.push(scope)))
    for (const other of others) other.pollWithin(2_000)
    expect(clock.pending).toBe(1)
    await clock.advance(2_000)
    expect([polls.length, clock.pending]).toEqual([100, 0])
  })

  test('keeps running while another name has a poll scheduled', async () => {
    new PollTimer(scheduler, (scope) => polls.push(scope)).pollWithin(2_000)
    timer.pollWithin(1_000)
    timer.stop()
    scheduler.stopIfEmpty()
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
  })

  test('is cleared when the last PollTimer stops', async () => {
    timer.pollWithin(1_000)
    timer.pollAtLeaseExpiry(clock.now() + 500)
    timer.stop()
    scheduler.stopIfEmpty()
    expect(clock.pending).toBe(0)
    await clock.advance(5_000)
    expect(polls).toEqual([])
  })

  test('is rearmed for claims that arrive after stop()', async () => {
    timer.pollWithin(1_000)
    timer.stop()
    timer.pollWithin(1_000)
    await clock.advance(1_000)
    expect(polls).toEqual(['all'])
  })

  test('can be stopped from the poll callback', async () => {
    timer = new PollTimer(scheduler, (scope) => {
      polls.push(scope)
      timer.stop()
    })
    timer.pollWithin(1_000)
    timer.pollAtLeaseExpiry(clock.now() + 500)
    await clock.advance(511)
    expect(polls).toEqual(['one'])
  })
})
