import { expect, test } from 'vitest'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'

/** Semaphores as a rate limiter uses them: with many holders, and with permits that are added above the limit. */

const redis = useRedis()
const call = createScriptRunner(redis)
const permit = { mode: 'c', limit: 1_000 } as const

test.each([
  { holderCount: 100, leaseMs: 60_000, delayMs: 1 },
  { holderCount: 200, leaseMs: 60_000, delayMs: 20 },
  { holderCount: 200, leaseMs: 1_000, delayMs: 10 },
])(
  'with $holderCount holders and leases of $leaseMs ms, the next scan is due in $delayMs ms',
  async ({ holderCount, leaseMs, delayMs }) => {
    // A scan caps each expiry at the length of its lease, so the first holder expires 1 ms after the scan.
    const futureMs = Date.now() + 3_600_000
    const holders = Array.from({ length: holderCount }, (_, i) => [`h.${i}`, `c1 ${futureMs} ${i === 0 ? 1 : leaseMs} 5 info`])
    const summary = { mode: 'c', used: holderCount, limit: permit.limit, ends: 1, span: leaseMs, token: 5 }
    await redis.command('HSET', STATE_KEY, ...holders.flat(), ...Object.entries(summary).flat())

    await call(acquireOperation('n.1', { ...permit, ttlMs: leaseMs }))
    const [firstHolder, dueAtMs]: [string, string] = await redis.command('HMGET', STATE_KEY, 'h.0', 'ends')
    const scannedAtMs = Number(firstHolder.split(' ')[1]) - 1
    expect(Number(dueAtMs) - scannedAtMs).toBe(delayMs)
  },
)

test.each([
  [2_498, 1],
  [2_499, 0],
])('permits that are added for %i ms cause %i notifications: the waiter must learn of an expiry before its poll', async (ttlMs, count) => {
  await (await redis.connect()).subscribe(`p:inbox:${sha1('w')}`, () => {})
  await call(acquireOperation('h.1', { ...permit, permits: permit.limit }), acquireOperation('w.1', { ...permit, wake: 'p' }))
  const { calls } = await redis.countCommands(() => call(`P pause.1 1 ${permit.limit} ${ttlMs}  info`))
  expect(calls.publish ?? 0).toBe(count)
})
