import { expect, test, vi } from 'vitest'
import { clock, startClaim, store } from '../../support/acquire/coordinator-fixture.js'
import { collectEvents } from '../../support/locksmiths.js'

/** OutageReporter: the warning about claims that wait for an unreachable store. */

test.each([
  [1, 'a request for lock "a"'],
  [3, 'a request for lock "a" and 2 more'],
])('names the first waiting claim and counts the others, if any: %i waiting', async (claimCount, expected) => {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  store.hasAnswered = false
  for (let i = 0; i < claimCount; i++) startClaim()
  const warnings = await collectEvents('halocksmith:warning', () => clock.advance(2_000))
  expect(warnings).toEqual([
    { name: 'a', code: 'UNREACHABLE', message: `The store is unreachable: no response. Still waiting: ${expected}` },
  ])
})
