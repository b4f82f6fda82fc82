import { expect, test } from 'vitest'
import { summarize } from '../../../bench/harness/contention.mjs'

const empty = new Float64Array()
const result = { samples: empty, unserved: empty, errors: 0, firstError: 'no server', startedMs: 0, endMs: 250, elapsedMs: 600, cpuMs: 1 }
const acquisition = (acquiredAtMs: number) => ({
  claimant: '0/0',
  process: 0,
  requestedAtMs: 0,
  acquiredAtMs,
  releasedAtMs: acquiredAtMs + 1,
  fencingToken: 0,
})

test('counts only the acquisitions before the end of the round', () => {
  expect(summarize([result], [acquisition(10), acquisition(20), acquisition(300)], 1)).toMatchObject({ cycles: 2, cyclesPerSecond: 8 })
})

test('extends a round with no acquisition in time until the first release', () => {
  expect(summarize([result], [acquisition(499), acquisition(550)], 1)).toMatchObject({ cycles: 1, cyclesPerSecond: 2, longestWaitMs: 500 })
})

test('throws for a round without any acquisition', () => {
  expect(() => summarize([result], [], 1)).toThrow('the lock was never acquired: no server')
})
