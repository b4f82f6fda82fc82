import { afterEach, expect, test, vi } from 'vitest'
import { backoff } from '../../../../src/util/async/backoff.js'

afterEach(() => void vi.restoreAllMocks())

test('doubles the delay with each attempt', () => {
  expect([0, 1, 2, 10].map(backoff({ baseMs: 5 }))).toEqual([5, 10, 20, 5_120])
})

test('caps the delay at maxMs, even when the power of two overflows', () => {
  expect([0, 1, 2, 5_000].map(backoff({ baseMs: 100, maxMs: 300 }))).toEqual([100, 200, 300, 300])
})

test.each([
  [0, 150],
  [0.5, 300],
  [0.75, 375],
])('applies jitter after the cap (random value %d)', (random, expectedMs) => {
  vi.spyOn(Math, 'random').mockReturnValue(random)
  expect(backoff({ baseMs: 100, maxMs: 300, jitter: [0.5, 1.5] })(4)).toBe(expectedMs)
})
