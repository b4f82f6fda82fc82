import { expect, test } from 'vitest'
import { summarize } from '../../../bench/harness/contention.mjs'

const empty = new Float64Array()
const part = { notes: empty, unserved: empty, errors: 0, firstError: 'no server', startedMs: 0, endMs: 250, tookMs: 600, cpuMs: 1 }
const acquisition = (enteredMs: number) => ({
  claimant: '0/0',
  process: 0,
  askedMs: 0,
  enteredMs,
  leavingMs: enteredMs + 1,
  fencingToken: 0,
})

test('counts only the acquisitions before the end of the round', () => {
  expect(summarize([part], [acquisition(10), acquisition(20), acquisition(300)], 1)).toMatchObject({ cycles: 2, cyclesPerSecond: 8 })
})

test('extends a round with no acquisition in time until the first release', () => {
  expect(summarize([part], [acquisition(499), acquisition(550)], 1)).toMatchObject({ cycles: 1, cyclesPerSecond: 2, longestWaitMs: 500 })
})

test('throws for a round without any acquisition', () => {
  expect(() => summarize([part], [], 1)).toThrow('nobody ever got the lock: no server')
})
