import { beforeEach, expect, test } from 'vitest'
import { ResultThrottle } from '../../../src/lease/result-throttle.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'

let clock: FakeClock
let throttle: ResultThrottle
let shortestTtlMs: number
/** One function for each release that was sent, which confirms it. */
let sent: (() => void)[]

beforeEach(() => {
  clock = new FakeClock()
  throttle = new ResultThrottle(clock, { getShortestTtlMs: () => shortestTtlMs })
  shortestTtlMs = 1_000
  sent = []
})

function releaseResults(count: number, length: number): Promise<unknown>[] {
  const release = () => new Promise<{ released: boolean }>((resolve) => sent.push(() => resolve({ released: true })))
  return Array.from({ length: count }, () => throttle.run({ isReleaseUnconfirmed: false }, length, release))
}

test.each([
  [1_000, 5],
  [2_000, 10],
  [Number.POSITIVE_INFINITY, 20],
])('sends as many results as a slow store takes in a quarter of the shortest lease: %d ms', (ttlMs, expectedCount) => {
  shortestTtlMs = ttlMs
  void releaseResults(20, 10_000)
  expect(sent).toHaveLength(expectedCount)
})

test.each([
  ['one waiting result after a slow store', 1_000, 1],
  ['more waiting results after a fast store', 25, 6],
])('sends %s has confirmed a release', async (_, durationMs, expectedCount) => {
  const [first] = releaseResults(20, 10_000)
  const [confirmFirst] = sent.splice(0)
  await clock.advance(durationMs)
  confirmFirst?.()
  await first
  expect(sent).toHaveLength(expectedCount)
})
