import { expect, test } from 'vitest'
import { toTokenTimeUs } from '../../../src/store/token-time.js'

test.each([
  ['a plausible date', 1_750_000_000_000.25, 1_750_000_000_000_250],
  ['1970', 5_000, 1_000_000_005_000_000],
  ['a date before 1970', -5_000, 1_000_000_000_000_000],
  ['the year 2300', 10_413_792_000_000, 8_413_792_000_000_000],
])('converts %s to a 16-digit safe integer', (_, wallMs, us) => {
  expect(toTokenTimeUs(wallMs)).toBe(us)
  expect(toTokenTimeUs(wallMs + 7) - us).toBe(wallMs < 0 ? 0 : 7_000)
})
