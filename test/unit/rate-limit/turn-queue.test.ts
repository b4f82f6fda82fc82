import { expect, test, vi } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { Call } from '../../../src/rate-limit/call.js'
import { CallPermits } from '../../../src/rate-limit/call-permits.js'
import { TurnQueue } from '../../../src/rate-limit/turn-queue.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'

test.each([
  ['on a near store, a call does not wait for the call of the previous turn', 0, false],
  ['on a distant store, a call waits for the call of the previous turn', 100, true],
])('%s', async (_, roundTripMs, mustFollow) => {
  const clock = new FakeClock()
  await using locksmith = createLocksmith({ store: new TestStore({ clock }) })
  vi.spyOn(locksmith, 'query').mockImplementation(
    () => new Promise((resolve) => clock.after(roundTripMs, () => resolve({ held: [], pending: [] }))),
  )
  const queue = new TurnQueue(locksmith, 'api', 600, 600, 60_000)
  const permits = new CallPermits([], new Call('api', [() => {}], false, undefined, queue.services))
  // The attempt measures the round trip.
  await Promise.all([queue.tryWithoutTurn(permits), clock.advance(roundTripMs)])

  const first = await queue.takeTurn(permits)
  const second = await queue.takeTurn(permits)
  expect(first.previous).toBeUndefined()
  const start = vi.fn()
  const starting = Promise.resolve(second.previous).then(start)
  await clock.advance(1)
  expect(start).toHaveBeenCalledTimes(mustFollow ? 0 : 1)

  first.end()
  await starting
  second.end()
})
