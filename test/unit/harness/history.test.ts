import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { checkIntervals, type HoldRecord, readHoldRecords } from '../../support/histories/history.js'
import { jainIndex, percentile } from '../../support/histories/statistics.js'
import { HistoryWriter } from '../../support/processes/workers/history-writer.mjs'

type Hold = Partial<Pick<HoldRecord, 'name' | 'holder' | 'permits' | 'exclusive'>> & { from: number; to?: number; token: number }

/** Creates the enter and exit records of the holds, deliberately out of order. */
function history(...holds: Hold[]): HoldRecord[] {
  const records = holds.flatMap(({ from, to, token, ...rest }, index) => {
    const hold = { name: 'n', holder: `h${index}`, fencingToken: token, permits: 1, exclusive: true, ...rest }
    const enter = { ...hold, kind: 'in' as const, atNs: BigInt(from) }
    return to === undefined ? [enter] : [enter, { ...hold, kind: 'out' as const, atNs: BigInt(to) }]
  })
  return records.reverse()
}

const shared = { exclusive: false }

describe('the history check accepts', () => {
  test.each<[string, HoldRecord[], number, number]>([
    ['an empty history', [], 1, 0],
    ['consecutive holds, even within the same nanosecond', history({ from: 1, to: 2, token: 1 }, { from: 2, to: 4, token: 2 }), 1, 1],
    ['concurrent holds of different names', history({ from: 1, to: 9, token: 5 }, { from: 2, to: 4, token: 2, name: 'm' }), 1, 1],
    [
      'two holders of a semaphore with limit 2, in any token order',
      history({ from: 1, to: 9, token: 6, ...shared }, { from: 2, to: 4, token: 5, ...shared }),
      2,
      2,
    ],
    [
      'concurrent readers with a writer in between',
      history(
        { from: 1, to: 9, token: 2, ...shared },
        { from: 2, to: 8, token: 1, ...shared },
        { from: 10, to: 12, token: 3 },
        { from: 13, to: 14, token: 4, ...shared },
      ),
      Number.POSITIVE_INFINITY,
      2,
    ],
  ])('%s', (_, records, limit, maxInside) => {
    expect(checkIntervals(records, limit)).toEqual({
      entries: records.filter(({ kind }) => kind === 'in').length,
      maxPermitsInUse: maxInside,
      violations: [],
    })
  })

  test('a holder without an exit record only if it was killed before the next one entered', () => {
    const records = history({ from: 1, token: 1 }, { from: 5, to: 6, token: 2 })
    expect(checkIntervals(records, 1, new Map([['h0', 4n]])).violations).toEqual([])
    expect(checkIntervals(records, 1, new Map([['h0', 6n]])).violations).not.toEqual([])
  })
})

describe('the history check rejects', () => {
  test.each<[string, HoldRecord[], number, RegExp]>([
    ['overlapping exclusive holds', history({ from: 1, to: 3, token: 1 }, { from: 2, to: 4, token: 2 }), 1, /^acquired while held by h0/],
    ['a hold after one that never ended', history({ from: 1, token: 1 }, { from: 2, to: 4, token: 2 }), 1, /^acquired while held by h0/],
    [
      'four permits in use with a limit of 3',
      history({ from: 1, to: 3, token: 1, permits: 2, ...shared }, { from: 2, to: 4, token: 2, permits: 2, ...shared }),
      3,
      /^4 permits of 3/,
    ],
    [
      'a reader that enters while a writer holds the lock',
      history({ from: 1, to: 3, token: 1 }, { from: 2, to: 4, token: 2, ...shared }),
      Number.POSITIVE_INFINITY,
      /acquired while held/,
    ],
    [
      'a writer that enters while a reader holds the lock',
      history({ from: 1, to: 3, token: 1, ...shared }, { from: 2, to: 4, token: 2 }),
      Number.POSITIVE_INFINITY,
      /acquired while held/,
    ],
    ['a decreasing token', history({ from: 1, to: 2, token: 9 }, { from: 3, to: 4, token: 8 }), 1, /^fencing token is not greater than 9/],
    [
      'a duplicate token',
      history({ from: 1, to: 4, token: 9, ...shared }, { from: 3, to: 4, token: 9, ...shared }),
      2,
      /duplicate fencing token/,
    ],
    [
      'a reader whose token is below that of the previous writer',
      history({ from: 1, to: 2, token: 9 }, { from: 3, to: 4, token: 8, ...shared }),
      Number.POSITIVE_INFINITY,
      /not greater than 9/,
    ],
    ['an exit without an entry', history({ from: 1, to: 4, token: 1 }).slice(0, 1), 1, /^released without/],
    [
      'a holder that enters twice',
      history({ from: 1, to: 4, token: 1, holder: 'h', ...shared }, { from: 2, token: 2, holder: 'h', ...shared }),
      3,
      /^acquired twice/,
    ],
  ])('%s', (_, records, limit, violation) => {
    expect(checkIntervals(records, limit).violations).toContainEqual(expect.stringMatching(violation))
  })
})

test('reads back the records that two writers appended to one file', () => {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-test-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const file = join(dir, 'witness')
  const hold = { name: 'a "name"\n\u{1f512}', holder: '1.2', fencingToken: 1769000000000001, permits: 2, exclusive: false }
  const [first, second] = [new HistoryWriter(file), new HistoryWriter(file)]
  first.enter(hold)
  second.enter({ ...hold, holder: '1.3' })
  first.leave(hold, 7n)
  for (const writer of [first, second]) writer.close()
  const records = readHoldRecords(file)
  expect(records.map(({ kind, holder }) => [kind, holder])).toEqual([
    ['in', '1.2'],
    ['in', '1.3'],
    ['out', '1.2'],
  ])
  expect(records[2]).toEqual({ kind: 'out', atNs: 7n, ...hold })
  expect(records[1]?.atNs).toBeGreaterThanOrEqual(records[0]?.atNs ?? 0n)
})

test.each<[number[], number]>([
  [[5, 5, 5, 5], 1],
  [[8, 0, 0, 0], 0.25],
  [[1, 2, 3], 36 / 42],
  [[], 1],
  [[0, 0], 1],
])('computes the Jain fairness index of %j', (counts, index) => {
  expect(jainIndex(counts)).toBeCloseTo(index, 12)
})

test.each([
  [0, 1],
  [50, 5],
  [51, 6],
  [99, 10],
  [100, 10],
])('computes percentile %i of the numbers 1 to 10', (percent, value) => {
  expect(percentile([10, 1, 9, 2, 8, 3, 7, 4, 6, 5], percent)).toBe(value)
})

test('returns NaN as the percentile of an empty list', () => {
  expect(percentile([], 50)).toBeNaN()
})
