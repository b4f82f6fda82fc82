import { expect, test } from 'vitest'
import { HybridClock } from '../../../../../src/store/redis/quorum/hybrid-clock.js'
import { VoteRemover } from '../../../../../src/store/redis/quorum/vote-remover.js'
import { type ReleaseOptions, StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

const HOUR_MS = 3_600_000
const OUTAGE = new StoreFailure('unreachable', 'connection refused')

function setUp() {
  const clock = new FakeClock()
  const released = new Map<string, ReleaseOptions>()
  const store = { claimWindowMs: 5_000, release: async (_: string, id: string, options: ReleaseOptions) => released.set(id, options) }
  const node = {
    store,
    isUp: false,
    requestCount: 0,
    request(_: number, send: (target: typeof store) => unknown) {
      node.requestCount += 1
      return node.isUp ? send(store) : Promise.reject(OUTAGE)
    },
  }
  return { clock, node, released, remover: new VoteRemover(node as never, clock, new HybridClock()) }
}

test.each([200, 2_000])('%i missed releases cost one timer and 200 attempts a second, and are all repeated', async (count) => {
  const { clock, node, released, remover } = setUp()
  for (let i = 0; i < count; i++) await remover.remove('k', `s.${i}`, HOUR_MS, {})
  await clock.advance(1_000)
  expect([clock.pending, node.requestCount - count]).toEqual([1, 200])
  node.isUp = true
  await clock.advance(500)
  expect([clock.pending, released.size]).toEqual([0, count])
})

test('repeats a release with the rest of its durations, and only within its lease', async () => {
  const { clock, node, released, remover } = setUp()
  await remover.remove('k', 's.1', 8_000, {})
  await remover.remove('k', 's.2', HOUR_MS, { keepMs: 60_000, outcome: { text: 'done', keepMs: 20_000 } })
  await clock.advance(9_500)
  node.isUp = true
  await clock.advance(500)
  // A hundredth of the delay allows for clock drift.
  expect([...released]).toEqual([['s.2', { keepMs: 50_100, outcome: { text: 'done', keepMs: 10_100 } }]])
})

test('keeps the releases with the longest leases if there are too many', async () => {
  const { clock, node, released, remover } = setUp()
  for (let i = 0; i <= 100_000; i++) await remover.remove('k', `s.${i}`, i === 90_000 ? HOUR_MS : 30_000, {})
  node.isUp = true
  await clock.advance(500)
  expect([released.size, released.has('s.90000')]).toEqual([50_000, true])
})

test('close() leaves no timer', async () => {
  const { clock, remover } = setUp()
  await remover.remove('k', 's.1', HOUR_MS, {})
  remover.close()
  expect(clock.pending).toBe(0)
})
