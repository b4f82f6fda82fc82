import { expect, test } from 'vitest'
import { summarizeLimiter } from '../../../src/locks/limiter-summary.js'
import { createTimeoutError } from '../../../src/rate-limit/messages.js'
import { MIN_STALLED_MS } from '../../../src/util/time/lease-timing.js'

const LIMITS = { windowMs: 60_000, maxCalls: 5, concurrency: 1 }
const STALLED = {
  waitMs: 500,
  weight: 1,
  key: 'api:concurrency',
  holders: [],
  summary: summarizeLimiter({ held: [], pending: [] }),
  hasQuota: true,
  sinceLastStartMs: MIN_STALLED_MS,
}

test('a timeout suggests that a call hangs if it lacks only a slot, and no call has started for long', () => {
  expect(createTimeoutError('api', LIMITS, STALLED).message).toContain('A call that hangs')
})

test.each([
  ['it waited for quota', { key: 'api:calls', hasQuota: false }],
  ['it waited for a slot, but lacks quota too', { hasQuota: false }],
  ['the state of the limiter is unknown', { summary: undefined }],
])('a timeout does not suggest that a call hangs if %s', (_, fields) => {
  expect(createTimeoutError('api', LIMITS, { ...STALLED, ...fields }).message).toMatch(/or increase waitMs$/)
})
