import { expect, onTestFinished, test, vi } from 'vitest'
import { ServerClock } from '../../../../../src/store/engine/optimistic/server-clock.js'
import { systemClock } from '../../../../../src/util/time/clock.js'
import { DRIFT } from '../../../../../src/util/time/lease-timing.js'

test('the bounds allow for a reading at either end of the round trip, by a clock that drifts', () => {
  const sentMs = systemClock.now()
  vi.spyOn(systemClock, 'now').mockReturnValue(sentMs + 1_000)
  onTestFinished(() => void vi.restoreAllMocks())
  const clock = new ServerClock(1_000)
  clock.recordSample(50_000, sentMs, 1)
  expect(clock.now().earliestMs).toBeCloseTo(50_000)
  expect(clock.now().latestMs).toBeCloseTo(50_001 + 1_000 * (1 + DRIFT))
})
