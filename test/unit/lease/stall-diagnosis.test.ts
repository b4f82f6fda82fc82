import { expect, test } from 'vitest'
import { describeStall } from '../../../src/lease/stall-diagnosis.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'
import type { EventLoopSample } from '../../../src/util/time/clock.js'

/** A clock that reports a fixed last event loop tick, and the CPU time used since that tick. */
class FixedTickClock extends FakeClock {
  constructor(private readonly lastTick: EventLoopSample) {
    super()
  }

  turnBefore(dueMs: number): EventLoopSample | undefined {
    return this.lastTick.atMs <= dueMs ? this.lastTick : undefined
  }
}

const EXPIRED = { dueMs: 12_000, grantedAtMs: 10_300, ttlMs: 5_000, stallHint: '; do this' }
const diagnose = (lastTick: EventLoopSample, nowMs: number, expired = EXPIRED): string =>
  describeStall(expired, nowMs, new FixedTickClock(lastTick))

test('reports how long the event loop was blocked, and the remedy', () => {
  expect(diagnose({ atMs: 10_000, computedMs: 50_000 }, 70_300)).toBe(' while the event loop was blocked for 60.0 s; do this')
  expect(diagnose({ atMs: 11_300, computedMs: 5_000 }, 70_300)).toBe(' while the event loop was blocked for 59.0 s; do this')
})

test('reports a stopped process if little CPU time was used', () => {
  expect(diagnose({ atMs: 10_000, computedMs: 300 }, 70_300)).toBe(' while the process was paused for 60.0 s')
})

test('reports nothing if the lease expired on time or no tick was recorded', () => {
  expect(diagnose({ atMs: 10_000, computedMs: 2_000 }, 12_400)).toBe('')
  expect(diagnose({ atMs: 12_500, computedMs: 2_000 }, 70_300)).toBe('')
  expect(describeStall(EXPIRED, 70_300, new FakeClock())).toBe('')
})
