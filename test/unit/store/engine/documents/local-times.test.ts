import { expect, test } from 'vitest'
import { LocalTimes } from '../../../../../src/store/engine/documents/local-times.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

test.each([
  ['back', -60_000, 5_000],
  ['forward', 60_000, -55_000],
])('a pushed grant is not longer after the clock was set %s', (_, byMs, remainingMs) => {
  const clock = new FakeClock()
  const times = new LocalTimes({}, clock)
  for (const timeMs of [100_000, 100_000 + byMs]) times.addWaiter('a.1', { earliestMs: timeMs, latestMs: timeMs, localMs: clock.now() })
  const grant = { fencingToken: 1, validUntilMs: 105_000 }
  expect(times.convertPushedGrant('a.1', grant).validUntilMs).toBe(clock.now() + remainingMs)
  times.removeWaiter('a.1')
  expect(times.convertPushedGrant('a.1', grant).validUntilMs).toBe(clock.now())
})

test('a pushed grant is shorter by the time that the local clock may have missed', () => {
  const clock = Object.assign(new FakeClock(), { missedMs: () => 2_000 })
  const times = new LocalTimes({}, clock)
  times.addWaiter('a.1', { earliestMs: 100_000, latestMs: 100_000, localMs: clock.now() })
  expect(times.convertPushedGrant('a.1', { fencingToken: 1, validUntilMs: 105_000 }).validUntilMs).toBe(clock.now() + 3_000)
})
