import { expect, test } from 'vitest'
import { getNextWriteLength } from '../../../../../src/store/engine/optimistic/batch-sizes.js'

test.each([
  ['grows to the limit on a fast but distant server', 1_000_000, 100, 8_000_000],
  ['shrinks when the server slows down', 8_000_000, 4_000, 3_000_000],
  ['stays small on a slow network', 1_000_000, 3_000, 1_000_000],
  ['stays small after a part with only a renewal', 200, 0, 1_000_000],
])('the next part of a large write %s', (_, previousLength, elapsedMs, expected) => {
  expect(getNextWriteLength(previousLength, elapsedMs)).toBe(expected)
})
