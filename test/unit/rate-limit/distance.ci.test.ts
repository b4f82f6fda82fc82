// The turns of a limiter with two quotas, on a TestStore whose replies are delayed.

import { beforeEach, expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { FakeClock, TestStore } from '../../../src/testing/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'

const DELAYED_METHODS = new Set<unknown>(['acquire', 'renew', 'release', 'query'])
const openLocksmith = useLocksmiths()
let clock: FakeClock
let store: TestStore

beforeEach(() => {
  clock = new FakeClock(0)
  store = new TestStore({ clock })
})

function open(getRoundTripMs: () => number, roundTripsPerUpdate = 1): Locksmith {
  const get = (target: TestStore, key: string | symbol): unknown => {
    const member = Reflect.get(target, key)
    if (typeof member !== 'function') return member
    const roundTrips = key === 'query' ? 1 : roundTripsPerUpdate
    const late = (reply: unknown) => new Promise((resolve) => clock.after(roundTrips * getRoundTripMs(), () => resolve(reply)))
    return DELAYED_METHODS.has(key) ? (...args: unknown[]) => member.apply(target, args).then(late) : member.bind(target)
  }
  return openLocksmith({ store: new Proxy(store, { get }) })
}

const create = (locksmith: Locksmith) => createRateLimiter(locksmith, 'api', { windowMs: 60_000, maxCalls: 450, maxWeight: 1_000_000 })

test.each<[string, (index: number) => number, boolean]>([
  ['a distant store', () => 150, false],
  ['a limiter for each call', () => 150, true],
  ['one near locksmith', (index) => (index === 0 ? 1 : 200), false],
  ['a store that becomes slow during the pause', () => (clock.now() < 1_500 ? 1 : 150), false],
])('calls catch up after a pause, with %s', async (_, getRoundTripMs, isCreatedPerCall) => {
  const locksmiths = [0, 1, 2].map((index) => open(() => getRoundTripMs(index)))
  const limiters = locksmiths.map(create)
  await limiters[0]?.pause(2_000)
  const started: number[] = []
  for (let i = 0; i < 120; i++) {
    const limiter = isCreatedPerCall ? create(locksmiths[i % 3] as Locksmith) : limiters[i % 3]
    void limiter?.using(() => started.push(i))
    await clock.advance(166)
  }
  const waitingCount = 120 - started.length
  await clock.advance(60_000)
  expect(waitingCount).toBeLessThanOrEqual(6)
  expect(started).toHaveLength(120)
})

test('calls catch up after a pause on a distant database, which reads, writes and repeats each update', async () => {
  const limiters = [0, 1, 2].map(() => create(open(() => 150, 4)))
  await limiters[0]?.pause(2_000)
  const waitsMs: number[] = []
  for (let i = 0; i < 180; i++) {
    const calledAtMs = clock.now()
    void limiters[i % 3]?.using(() => waitsMs.push(clock.now() - calledAtMs))
    await clock.advance(166)
  }
  await clock.advance(120_000)
  expect(waitsMs).toHaveLength(180)
  // The five steps of a call take 3 seconds. With too few turns, the wait would keep growing.
  expect(Math.max(...waitsMs.slice(-30))).toBeLessThanOrEqual(6_000)
})

test('on a near store, only one call precedes an urgent one, even after a slow first reply', async () => {
  const limiter = create(open(() => (clock.now() === 0 ? 200 : 2)))
  await limiter.pause(2_000)
  const started: unknown[] = []
  for (let i = 0; i < 10; i++) void limiter.using(() => started.push(i))
  await clock.advance(1_000)
  void limiter.using({ priority: 1 }, () => started.push('urgent'))
  await clock.advance(5_000)
  expect(started).toEqual([0, 'urgent', 1, 2, 3, 4, 5, 6, 7, 8, 9])
})

test('waiting calls keep their order and their signals when the number of turns grows', async () => {
  const limiter = create(open(() => (clock.now() < 500 ? 1 : 100)))
  await limiter.pause(1_000)
  const { signal } = new AbortController()
  const controller = new AbortController()
  const indexes = Array.from({ length: 100 }, (_, i) => i)
  const started: number[] = []
  for (const i of indexes) void limiter.using({ signal }, () => started.push(i) === 50 && controller.abort('canceled'))
  const last = limiter.using({ signal: controller.signal }, () => 'started').catch((reason) => reason)
  await clock.advance(18_000)
  expect(started).toEqual(indexes)
  expect(await last).toBe('canceled')
})

test('a distant store gets no further turns if the weight allows only a few calls', async () => {
  const locksmith = open(() => 50)
  const limiter = create(locksmith)
  for (let i = 0; i < 20; i++) limiter.using({ weight: 200_000 }, () => {}).catch(() => {})
  await clock.advance(10_000)
  expect((await store.query({ name: 'api:queue' })).held).toHaveLength(1)
  await Promise.all([locksmith.close(), clock.advance(5_000)])
})

test.each([3, 5, 7])('the further turns for a distant store keep the order if one of %i replies is slow', async (period) => {
  let [replyCount, replyAtMs] = [0, 0]
  // As on one connection, a slow reply delays the next ones.
  const getRoundTripMs = () => {
    replyAtMs = Math.max(replyAtMs, clock.now() + (++replyCount % period === 0 ? 90 : 60))
    return replyAtMs - clock.now()
  }
  const limiter = create(open(getRoundTripMs))
  await limiter.pause(1_000)
  const indexes = Array.from({ length: 40 }, (_, i) => i)
  const started: number[] = []
  for (const i of indexes) void limiter.using({ weight: 1 + (i % 7) }, () => started.push(i))
  await clock.advance(15_000)
  expect(started).toEqual(indexes)
})

test('a call does not pass those whose first attempt is about to be refused', async () => {
  const limiter = createRateLimiter(openLocksmith({ store }), 'api', { windowMs: 1_000, maxCalls: 2, maxWeight: 10, concurrency: 3 })
  const started: number[] = []
  // The corrections of the first two calls free their slots a few ticks apart.
  for (let i = 0; i < 5; i++) void limiter.using({ weight: 3, actualWeight: () => (i === 0 ? 5 : 1) }, () => started.push(i))
  await clock.advance(4_000)
  expect(started).toEqual([0, 1, 2, 3, 4])
})
