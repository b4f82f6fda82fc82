import { describe, expect, test } from 'vitest'
import { TokenRanges } from '../../../src/lease/token-ranges.js'
import { SPARE_TOKENS } from '../../../src/store/store.js'

const takeAll = (range: { take(): number | undefined }) => {
  const tokens: number[] = []
  for (let token = range.take(); token !== undefined; token = range.take()) tokens.push(token)
  return tokens
}
const tokensAfter = (token: number) => Array.from({ length: SPARE_TOKENS }, (_, i) => token + 1 + i)

describe('the reserved fencing tokens of a name', () => {
  test('follow the token of the grant', () => {
    expect(takeAll(new TokenRanges().addGrant('a', 100))).toEqual(tokensAfter(100))
  })

  test('come from the newest grant for all holders, so they always increase', () => {
    const ranges = new TokenRanges()
    const first = ranges.addGrant('a', 100)
    expect(first.take()).toBe(101)
    const second = ranges.addGrant('a', 200)
    expect([first.take(), second.take(), first.take()]).toEqual([201, 202, 203])
    expect(takeAll(first)).toEqual(tokensAfter(200).slice(3))
    expect(second.take()).toBeUndefined()
  })

  test('are not reissued when an older grant arrives late', () => {
    const ranges = new TokenRanges()
    const newer = ranges.addGrant('a', 200)
    expect(newer.take()).toBe(201)
    expect(ranges.addGrant('a', 100).take()).toBe(202)
  })

  test('are independent of other names', () => {
    const ranges = new TokenRanges()
    ranges.addGrant('a', 100)
    expect(takeAll(ranges.addGrant('b', 500))).toEqual(tokensAfter(500))
  })

  test('are cached for at most 1,000 names', () => {
    const ranges = new TokenRanges()
    const created = Array.from({ length: 5_000 }, (_, i) => ranges.addGrant(`name ${i}`, i))
    const isCached = (i: number) => ranges.addGrant(`name ${i}`, 0) === created[i]
    expect([isCached(4_000), isCached(3_999)]).toEqual([true, false])
  })
})
