import { expect, test, vi } from 'vitest'
import type { Locksmith } from '../../../src/api.js'
import { type LimiterServices, PAUSE_OWNER } from '../../../src/limiter-contract.js'
import type { LimiterSemaphore } from '../../../src/rate-limit/limiter-semaphore.js'
import { SharedUsage } from '../../../src/rate-limit/usage.js'
import { FakeClock } from '../../../src/testing/index.js'

const MINUTE_MS = 60_000
const createPermits = (length: number) => Array.from({ length }, () => ({ expiresInMs: MINUTE_MS }))

function open(held: object[], windowMs = MINUTE_MS) {
  const clock = new FakeClock()
  const query = vi.fn(async () => ({ held, pending: [] }))
  const services = { clock, after: (ms: number, callback: () => void) => clock.after(ms, callback) } as unknown as LimiterServices
  const locks = [{ lockName: 'api:calls' } as LimiterSemaphore]
  return { clock, query, usage: new SharedUsage({ query } as unknown as Locksmith, locks, windowMs, () => services) }
}

test.each([
  { limit: 'a millisecond per holder', windowMs: MINUTE_MS, reuseMs: 200 },
  { limit: 'a quarter of the window', windowMs: 400, reuseMs: 100 },
])('reads a long list of holders again after $limit', async ({ windowMs, reuseMs }) => {
  const { clock, query, usage } = open(createPermits(200), windowMs)
  await usage.read()
  query.mockResolvedValue({ held: [], pending: [] })
  await clock.advance(reuseMs - 1)
  expect((await usage.read()).held).toHaveLength(200)
  await clock.advance(1)
  expect((await usage.read()).held).toEqual([])
})

test('in a reused list, an expired permit counts for another window, and an expired pause is dropped', async () => {
  const { clock, usage } = open([{ owner: PAUSE_OWNER, expiresInMs: 50 }, { expiresInMs: 30 }, ...createPermits(200)])
  await usage.read()
  await clock.advance(50)
  expect((await usage.read()).held.slice(0, 2)).toEqual([{ expiresInMs: MINUTE_MS - 20 }, { expiresInMs: MINUTE_MS - 50 }])
})
