import { beforeEach, describe, expect, test, vi } from 'vitest'
import { SuspendAwareTime } from '../../../../src/util/time/suspend-aware-time.js'

const HOUR_MS = 3_600_000

/** A fake machine whose clocks the test controls. */
class FakeMachine {
  readonly readings = { monotonic: 5_000, wall: 1_700_000_000_000, uptime: 90_000 }
  /** The time that each read of the monotonic clock takes. */
  slownessMs = 0
  monotonicMs = (): number => {
    this.readings.monotonic += this.slownessMs
    return this.readings.monotonic
  }
  wallMs = (): number => this.readings.wall
  // Uptime has a resolution of 10 ms.
  uptimeMs = (): number => Math.floor(this.readings.uptime / 10) * 10

  run(ms: number): void {
    this.readings.monotonic += ms
    this.sleep(ms)
  }

  sleep(ms: number): void {
    this.readings.wall += ms
    this.readings.uptime += ms
  }
}

let machine: FakeMachine
let onMissed: ReturnType<typeof vi.fn<() => void>>
let time: SuspendAwareTime

beforeEach(() => {
  machine = new FakeMachine()
  onMissed = vi.fn()
  time = new SuspendAwareTime(machine, onMissed)
})

test('follows the monotonic clock while the machine runs', () => {
  machine.run(HOUR_MS)
  expect(time.now()).toBe(HOUR_MS + 5_000)
  expect(time.missedMs(0)).toBe(0)
  expect(onMissed).not.toHaveBeenCalled()
})

describe('after a suspend', () => {
  test('advances by at least the suspended time and calls the listener once', () => {
    for (const ms of [HOUR_MS, 160.7, 2_345]) {
      const before = time.now()
      machine.sleep(ms)
      machine.run(3)
      expect(time.now() - before).toBeGreaterThanOrEqual(ms + 3)
      expect(time.now() - before).toBeLessThan(ms + 3 + 30)
    }
    expect(onMissed).toHaveBeenCalledTimes(3)
  })

  test('counts a short one even if the uptime is then a whole second', () => {
    machine.run(250)
    time = new SuspendAwareTime(machine, onMissed)
    const before = time.now()
    machine.sleep(750)
    expect(time.now() - before).toBeGreaterThanOrEqual(750)
  })

  test('reports the time as missed only for a clock that excludes suspends', () => {
    time.now()
    machine.sleep(HOUR_MS)
    const resumedAtMs = time.now()
    expect(time.missedMs(5_000)).toBe(0)
    expect(time.missedMs(5_000, true)).toBeGreaterThanOrEqual(HOUR_MS)
    expect(time.missedMs(resumedAtMs, true)).toBe(0)
  })

  test('detects the suspend even if the wall clock was set back', () => {
    machine.sleep(HOUR_MS)
    machine.readings.wall -= 2 * HOUR_MS
    expect(time.now()).toBeGreaterThanOrEqual(HOUR_MS + 5_000)
  })
})

describe('a wall clock step', () => {
  test('forward does not advance the time but is reported as a possible suspend', () => {
    machine.run(10)
    machine.readings.wall += HOUR_MS
    const steppedAtMs = time.now()
    expect(steppedAtMs).toBe(5_010)
    expect(onMissed).toHaveBeenCalledTimes(1)
    expect([time.missedMs(5_009), time.missedMs(steppedAtMs)]).toEqual([HOUR_MS, 0])
  })

  test('backward is ignored', () => {
    machine.readings.wall -= HOUR_MS
    expect(time.now()).toBe(5_000)
    expect(time.missedMs(0)).toBe(0)
    expect(onMissed).not.toHaveBeenCalled()
  })

  test('that repeats is accumulated', () => {
    for (let i = 0; i < 100; i++) {
      machine.run(1_000)
      machine.readings.wall += 1_000
      time.now()
    }
    expect(time.missedMs(0)).toBe(100_000)
    expect(time.missedMs(time.now() - 1_500)).toBe(2_000)
  })
})

test('does not treat slow clock drift as a step', () => {
  for (let i = 0; i < 1_000; i++) {
    machine.run(1_000)
    machine.readings.wall += 0.5
    time.now()
  }
  expect(onMissed).not.toHaveBeenCalled()
})

test('does not treat a delay between two clock reads as a step', () => {
  machine.slownessMs = 60
  machine.wallMs = () => {
    machine.run(machine.slownessMs)
    machine.slownessMs = 0
    return machine.readings.wall
  }
  time.now()
  expect(onMissed).not.toHaveBeenCalled()
})

test('falls back to the wall clock if no clock counts suspended time', () => {
  machine.uptimeMs = () => Number.NaN
  time = new SuspendAwareTime(machine, onMissed)
  machine.sleep(HOUR_MS)
  expect(time.now()).toBe(5_000)
  expect(time.missedMs(0)).toBe(HOUR_MS)
})
