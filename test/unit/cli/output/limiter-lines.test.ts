import { expect, test } from 'vitest'
import { formatDetails, formatLockTable } from '../../../../src/cli/commands/list.js'

const limits = { calls: 20, maxCalls: 20, weight: 4_000, maxWeight: 90_000, slots: 0, concurrency: undefined }
const group = {
  name: 'llm',
  held: [],
  pending: [],
  limiter: { ...limits, waiting: 12, pausedMs: 0, retryAfterMs: 90_000, nextStartMs: 44_000 },
}

test.each([
  [80, ['llm   20 of 20 calls, 4,000 of 90,000 weight, 12 waiting, next in 44s']],
  [50, ['llm', '  20 of 20 calls, 4,000 of 90,000 weight, 12', '  waiting, next in 44s']],
])('the list shows the delay of a rate limiter in %i columns', (columns, lines) => {
  expect(formatLockTable([group], { isTTY: false, columns })[1]).toEqual(lines)
})

test('the details wrap a summary that is too long', () => {
  expect(formatDetails(group, { isTTY: false, columns: 50 }).slice(0, 2)).toEqual([
    'llm: 20 of 20 calls, 4,000 of 90,000 weight',
    '12 waiting, next in 44s',
  ])
})
