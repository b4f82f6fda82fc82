import { describe, expect, test } from 'vitest'
import { findGrowth, type Sample } from '../../support/util/growth.js'

const NOISE = { heapMb: 2, timers: 3 }

/** Creates 60 samples, with noise added to simulate transient usage. */
const samples = (valueAt: (i: number) => number, name = 'p1 heapMb'): Sample[] =>
  Array.from({ length: 60 }, (_, i) => ({ [name]: valueAt(i) + ((i * 7) % 5) }))

describe('detects growth', () => {
  test.each<[string, Sample[], RegExp]>([
    ['of a leaking heap', samples((i) => 10 + i * 0.2), /^p1 heapMb grows: at least 12, then 15, then 19$/],
    ['of timers that are never cleared', samples((i) => 20 + Math.floor(i / 4), 'p2 timers'), /^p2 timers grows/],
  ])('%s', (_, series, expected) => {
    expect(findGrowth(series, NOISE)).toEqual([expect.stringMatching(expected)])
  })
})

describe('reports no growth for', () => {
  test.each<[string, Sample[]]>([
    ['a constant value', samples(() => 10)],
    ['an oscillating value', samples((i) => 10 + (i % 20))],
    ['a single step', samples((i) => (i < 30 ? 10 : 15))],
    ['a warm-up phase', samples((i) => Math.min(10 + i, 15))],
    ['an increase below the noise threshold', samples((i) => 10 + i * 0.03)],
    ['an increase below 10 percent', samples((i) => 1_000 + i, 'server timers')],
  ])('%s', (_, series) => {
    expect(findGrowth(series, NOISE)).toEqual([])
  })
})

test('returns undefined for too few samples', () => {
  expect(findGrowth(samples((i) => i).slice(0, 9), NOISE)).toBeUndefined()
})
