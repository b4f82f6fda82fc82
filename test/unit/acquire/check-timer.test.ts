import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { Checks, CheckTimer } from '../../../src/acquire/check-timer.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'

let clock: FakeClock
let polls: ('all' | 'one')[]
let scheduler: Checks
let timer: CheckTimer

beforeEach(() => {
  vi.spyOn(Math, 'random').mockReturnValue(0.5)
  clock = new FakeClock()
  scheduler = new Checks(clock)
  polls = []
  timer = new CheckTimer(scheduler, (scope) => polls.push(scope))
})

afterEach(() => {
  vi.restoreAllMocks()
})

describe('the periodic poll', () => {
  test('polls all claims once', async () => {
    timer.checkWithin(1_000)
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
    timer.checkWithin(delayMs)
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
      new CheckTimer(scheduler, () => firedAtMs.push(clock.now())).checkWithin(2_000)
    }
    await clock.advance(2_000)
    expect(firedAtMs).toHaveLength(4)
    expect(new Set(firedAtMs).size).toBe(1)
  })

  test('fires half as often with more than 10,000 names', async () => {
    timer.checkRegularly(2_000, 30_000)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
    for (let i = 0; i <= 10_000; i++) new CheckTimer(scheduler, () => undefined).checkWithin(3_600_000)
    timer.checkRegularly(2_000, 30_000)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
    await clock.advance(2_000)
    expect(polls).toEqual(['all', 'all'])
  })

  test('keeps the earliest requested deadline', async () => {
    timer.checkWithin(1_000)
    timer.checkWithin(5_000)
    await clock.advance(900)
    expect(polls).toHaveLength(1)
    timer.checkWithin(1_000)
    timer.checkWithin(100)
    await clock.advance(90)
    expect(polls).toHaveLength(2)
    await clock.advance(10_000)
    expect(polls).toHaveLength(2)
  })
})

describe('the poll at lease expiry', () => {
  test('polls one claim shortly after the lease of the holder expires', async () => {
    timer.expectLeaseEnd(clock.now() + 500)
    await clock.advance(500)
    expect(polls).toEqual([])
    await clock.advance(11)
    expect(polls).toEqual(['one'])
    expect(clock.pending).toBe(0)
  })

  test('uses the most recently reported expiry', async () => {
    timer.expectLeaseEnd(clock.now() + 500)
    timer.expectLeaseEnd(clock.now() + 2_000)
    await clock.advance(1_999)
    expect(polls).toEqual([])
    await clock.advance(12)
    expect(polls).toEqual(['one'])
  })

  test('does not cancel a later periodic poll', async () => {
    timer.checkWithin(1_000)
    timer.expectLeaseEnd(clock.now() + 500)
    await clock.advance(511)
    expect(polls).toEqual(['one'])
    await clock.advance(389)
    expect(polls).toEqual(['one', 'all'])
  })

  test('is merged into a periodic poll that is due at about the same time', async () => {
    timer.checkWithin(1_000)
    timer.expectLeaseEnd(clock.now() + 950)
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
  })

  test('fires immediately if the lease has already expired', async () => {
    timer.expectLeaseEnd(clock.now() - 1_000)
    await clock.advance(0)
    expect(polls).toEqual(['one'])
  })
})

describe('the underlying timer', () => {
  test('is shared by all deadlines of a name', () => {
    timer.checkWithin(1_000)
    timer.expectLeaseEnd(clock.now() + 100)
    timer.checkWithin(50)
    timer.expectLeaseEnd(clock.now() + 5)
    expect(clock.pending).toBe(1)
  })

  test('is shared by all names', async () => {
    const others = Array.from({ length: 100 }, () => new CheckTimer(scheduler, (scope) => polls.push(scope)))
    for (const other of others) other.checkWithin(2_000)
    expect(clock.pending).toBe(1)
    await clock.advance(2_000)
    expect([polls.length, clock.pending]).toEqual([100, 0])
  })

  test('keeps running while another name has a poll scheduled', async () => {
    new CheckTimer(scheduler, (scope) => polls.push(scope)).checkWithin(2_000)
    timer.checkWithin(1_000)
    timer.stop()
    scheduler.rest()
    await clock.advance(2_000)
    expect(polls).toEqual(['all'])
  })

  test('is cleared when the last PollTimer stops', async () => {
    timer.checkWithin(1_000)
    timer.expectLeaseEnd(clock.now() + 500)
    timer.stop()
    scheduler.rest()
    expect(clock.pending).toBe(0)
    await clock.advance(5_000)
    expect(polls).toEqual([])
  })

  test('is rearmed for claims that arrive after stop()', async () => {
    timer.checkWithin(1_000)
    timer.stop()
    timer.checkWithin(1_000)
    await clock.advance(1_000)
    expect(polls).toEqual(['all'])
  })

  test('can be stopped from the poll callback', async () => {
    timer = new CheckTimer(scheduler, (scope) => {
      polls.push(scope)
      timer.stop()
    })
    timer.checkWithin(1_000)
    timer.expectLeaseEnd(clock.now() + 500)
    await clock.advance(511)
    expect(polls).toEqual(['one'])
  })
})
