import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { MemoryClock, storeClock, systemClock } from '../../../../src/util/time/clock.js'

const DAY_MS = 24 * 3_600_000
const memoryClock = new MemoryClock()

const machine = vi.hoisted(() => ({ steppedMs: 0, suspendedMs: 0 }))
vi.mock('../../../../src/util/time/native-timers.js', async (original) => {
  const node = await original<typeof import('../../../../src/util/time/native-timers.js')>()
  const wallMs = () => node.wallMs() + machine.steppedMs + machine.suspendedMs
  return { ...node, wallMs, uptimeMs: () => node.monotonicMs() + machine.suspendedMs }
})

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

describe('a timer', () => {
  test('fires once, after its delay', () => {
    const fire = vi.fn()
    memoryClock.after(100, fire)
    vi.advanceTimersByTime(99)
    expect(fire).not.toHaveBeenCalled()
    vi.advanceTimersByTime(1)
    expect(fire).toHaveBeenCalledTimes(1)
    vi.advanceTimersByTime(DAY_MS)
    expect(fire).toHaveBeenCalledTimes(1)
  })

  test('rounds a fractional delay up, so it never fires early', () => {
    const fire = vi.fn()
    memoryClock.after(10.2, fire)
    vi.advanceTimersByTime(10)
    expect(fire).not.toHaveBeenCalled()
    vi.advanceTimersByTime(1)
    expect(fire).toHaveBeenCalledTimes(1)
  })

  test('fires asynchronously if the delay is negative', () => {
    const fire = vi.fn()
    memoryClock.after(-5, fire)
    expect(fire).not.toHaveBeenCalled()
    vi.advanceTimersByTime(1)
    expect(fire).toHaveBeenCalledTimes(1)
  })

  test.each([30, 365])('supports a delay of %d days, which exceeds the limit of setTimeout', (days) => {
    const fire = vi.fn()
    memoryClock.after(days * DAY_MS, fire)
    vi.advanceTimersByTime(days * DAY_MS - 1)
    expect(fire).not.toHaveBeenCalled()
    vi.advanceTimersByTime(1)
    expect(fire).toHaveBeenCalledTimes(1)
  })

  test('can be canceled after a long delay was rescheduled', () => {
    const fire = vi.fn()
    const timer = memoryClock.after(60 * DAY_MS, fire)
    vi.advanceTimersByTime(40 * DAY_MS)
    timer.cancel()
    vi.advanceTimersByTime(60 * DAY_MS)
    expect(fire).not.toHaveBeenCalled()
    expect(vi.getTimerCount()).toBe(0)
  })

  test('can be canceled after it has fired', () => {
    const timer = memoryClock.after(1, () => {})
    vi.advanceTimersByTime(1)
    expect(() => timer.cancel()).not.toThrow()
  })

  test('does not keep the process alive', () => {
    vi.useRealTimers()
    const before = process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length
    const timer = memoryClock.after(DAY_MS, () => {})
    expect(process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout')).toHaveLength(before)
    timer.cancel()
  })
})

test('neither clock follows the wall clock', () => {
  const before = [systemClock.now(), memoryClock.now()] as const
  vi.setSystemTime(Date.now() + 10 * DAY_MS)
  expect(systemClock.now() - before[0]).toBeLessThan(DAY_MS)
  expect(memoryClock.now() - before[1]).toBeLessThan(DAY_MS)
})

test('turnBefore() returns an event loop sample only if one was taken by the given time', () => {
  const timer = systemClock.after(DAY_MS, () => {})
  const nowMs = systemClock.now()
  const [sample, sampleBeforeStart] = [systemClock.turnBefore(nowMs), systemClock.turnBefore(-1)]
  timer.cancel()
  expect(sample?.atMs).toBeLessThanOrEqual(nowMs)
  expect(sample?.computedMs).toBeGreaterThanOrEqual(0)
  expect(sampleBeforeStart).toBeUndefined()
})

describe('fake timers', () => {
  test('do not affect the system clock', async () => {
    const before = systemClock.now()
    vi.advanceTimersByTime(DAY_MS)
    expect(systemClock.now() - before).toBeLessThan(DAY_MS)
    await new Promise<void>((resolve) => void systemClock.after(1, resolve))
  })

  test('advance the memory clock, including timers that were set earlier', () => {
    vi.useRealTimers()
    const fire = vi.fn()
    memoryClock.after(DAY_MS, fire)
    vi.useFakeTimers()
    const before = memoryClock.now()
    vi.advanceTimersByTime(2 * DAY_MS)
    expect(memoryClock.now() - before).toBe(2 * DAY_MS)
    expect(fire).toHaveBeenCalledTimes(1)
  })

  test('do not strand pending timers when real timers are restored', async () => {
    const fired = new Promise<void>((resolve) => void memoryClock.after(5, resolve))
    vi.useRealTimers()
    memoryClock.now()
    await fired
  })
})

describe('time that the monotonic clock does not count', () => {
  const wait = (clock: typeof storeClock, delayMs: number, early?: boolean) =>
    new Promise<void>((resolve) => void clock.after(delayMs, resolve, early))

  beforeEach(() => void vi.useRealTimers())

  test('is added after a suspend, and due timers fire', async () => {
    const before = systemClock.now()
    const due = wait(systemClock, DAY_MS)
    machine.suspendedMs += DAY_MS
    // Nothing calls now() here: the clock detects the suspend by itself.
    await due
    expect(systemClock.now() - before).toBeGreaterThanOrEqual(DAY_MS)
    expect(systemClock.missedMs(before)).toBe(0)
  })

  test('fires only the timers that opted in if just the wall clock jumped', async () => {
    const before = systemClock.now()
    const early = wait(systemClock, DAY_MS, true)
    const fire = vi.fn()
    const timer = systemClock.after(DAY_MS, fire)
    machine.steppedMs += 2 * DAY_MS
    await early
    expect(fire).not.toHaveBeenCalled()
    expect(systemClock.now() - before).toBeLessThan(DAY_MS)
    expect(systemClock.missedMs(before)).toBeGreaterThan(2 * DAY_MS - 100)
    timer.cancel()
  })

  test.each(['suspendedMs', 'steppedMs'] as const)(
    'is reported as missed by the default store clock, for either cause: %s',
    async (kind) => {
      const before = storeClock.now()
      const early = wait(storeClock, DAY_MS, true)
      machine[kind] += DAY_MS
      expect(storeClock.missedMs?.(before)).toBeGreaterThan(DAY_MS - 100)
      await early
      expect(storeClock.now() - before).toBeLessThan(DAY_MS)
      // Time that passes between two readings of the clocks is added to the period, which could then include the gap.
      using _now = vi.spyOn(storeClock, 'now').mockReturnValue(storeClock.now())
      expect(storeClock.missedMs?.(storeClock.now())).toBe(0)
    },
  )
})

test('the system clock keeps sampling the event loop while a timer is pending', async () => {
  vi.useRealTimers()
  const timer = systemClock.after(DAY_MS, () => {})
  const startMs = systemClock.now()
  await expect.poll(() => systemClock.turnBefore(systemClock.now())?.atMs, { timeout: 10_000 }).toBeGreaterThan(startMs)
  timer.cancel()
})
