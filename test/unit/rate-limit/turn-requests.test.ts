import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { Call } from '../../../src/rate-limit/call.js'
import { LimiterSemaphore } from '../../../src/rate-limit/limiter-semaphore.js'
import { TurnRequests } from '../../../src/rate-limit/turn-requests.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'

test.each([
  { limit: 5, fleetTurnCount: 4, heldCount: 4 },
  { limit: 5, fleetTurnCount: 5, heldCount: 5 },
  { limit: 6, fleetTurnCount: 0, heldCount: 6 },
])('four turns become $heldCount if $limit are needed, and the fleet has $fleetTurnCount', async ({ limit, fleetTurnCount, heldCount }) => {
  const clock = new FakeClock()
  await using locksmith = createLocksmith({ store: new TestStore({ clock }) })
  const createTurns = (count: number) => new LimiterSemaphore(locksmith, 'api', 'queue', count)
  const turns = createTurns(4)
  const requests = new TurnRequests(turns, 0)
  const call = new Call('api', [() => {}], false, undefined, turns.services)
  void Promise.allSettled(Array.from({ length: 8 }, () => requests.acquire(call)))
  await clock.advance(100)
  requests.raiseLimit(createTurns(limit), fleetTurnCount)
  await clock.advance(100)
  expect((await locksmith.query()).held).toHaveLength(heldCount)
})
