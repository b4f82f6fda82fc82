import { expect, test } from 'vitest'
import { getDistantTurnCount, RoundTrip } from '../../../src/rate-limit/turn-count.js'

test.each([
  { callCount: 600, windowMs: 60_000, roundTripMs: 5, turnCount: 0 },
  { callCount: 600, windowMs: 60_000, roundTripMs: 100, turnCount: 32 },
  { callCount: 10, windowMs: 1_000, roundTripMs: 100, turnCount: 5 },
  { callCount: 1_000, windowMs: 1_000, roundTripMs: 100, turnCount: 256 },
])('$callCount calls in $windowMs ms need $turnCount turns at $roundTripMs ms', ({ callCount, windowMs, roundTripMs, turnCount }) => {
  const roundTrip = new RoundTrip()
  roundTrip.record(roundTripMs)
  expect(getDistantTurnCount(callCount, windowMs, roundTrip)).toBe(turnCount)
})
