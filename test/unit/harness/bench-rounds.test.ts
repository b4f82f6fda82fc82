import { expect, test } from 'vitest'
import { summarize } from '../../../bench/harness/contention.mjs'

const none = new Float64Array()
const part = { notes: none, unserved: none, errors: 0, firstError: 'no server', startedMs: 0, endMs: 250, tookMs: 600, cpuMs: 1 }
const visit = (enteredMs: number) => ({ claimant: '0/0', process: 0, askedMs: 0, enteredMs, leavingMs: enteredMs + 1, fencingToken: 0 })

test('a round counts those who entered before its end', () => {
  expect(summarize([part], [visit(10), visit(20), visit(300)], 1)).toMatchObject({ cycles: 2, cyclesPerSecond: 8 })
})

test('a round in which nobody entered in time lasts until the first has left', () => {
  expect(summarize([part], [visit(499), visit(550)], 1)).toMatchObject({ cycles: 1, cyclesPerSecond: 2, longestWaitMs: 500 })
})

test('a round in which nobody entered at all is an error', () => {
  expect(() => summarize([part], [], 1)).toThrow('nobody ever got the lock: no server')
})
