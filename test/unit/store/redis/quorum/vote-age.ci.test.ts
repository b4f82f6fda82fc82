import { expect, test } from 'vitest'
import { isVoteTooOld, MAX_VOTE_AGE_MS } from '../../../../../src/store/redis/quorum/vote-age.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

const TTL_MS = 2 * MAX_VOTE_AGE_MS

test.each([
  ['counts up to the maximum age', MAX_VOTE_AGE_MS, false],
  ['is too old after that', MAX_VOTE_AGE_MS + 1, true],
  ['is too old while its lease lasts', TTL_MS - 1, true],
  ['is treated as expired, not as too old, once its lease ends', TTL_MS, false],
])('a vote %s', async (_, ageMs, isTooOld) => {
  const clock = new FakeClock()
  const sentAtMs = clock.now()
  await clock.advance(ageMs)
  expect(isVoteTooOld(clock, sentAtMs, sentAtMs + TTL_MS)).toBe(isTooOld)
})
