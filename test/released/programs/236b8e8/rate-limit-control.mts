// A client of an API that corrects its estimates, reports its usage, and pauses all processes after a 429.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { subscribe } from 'node:diagnostics_channel'
import { createLocksmith } from 'halocksmith'
import { type ControllableRateLimiter, createRateLimiter } from 'halocksmith/rate-limit'

const name = randomUUID()
const limits = { windowMs: 3_600_000, maxCalls: 100, maxWeight: 1_000 }
const connect = () => createLocksmith({ url: process.env.REDIS_URL })
const [one, other] = [connect(), connect()]
const limiter: ControllableRateLimiter = createRateLimiter(one, name, limits)
const peer = createRateLimiter(other, name, limits)
let eventCount = 0
subscribe('halocksmith:rate-limit', () => eventCount++)

const call = async () => ({ tokens: 4 })
await Promise.all(Array.from({ length: 40 }, () => limiter.using({ weight: 10, actualWeight: ({ tokens }) => tokens }, call)))
assert.equal(eventCount, 40)
const { calls, weight, waiting, retryAfterMs } = await peer.status()
assert.deepEqual([calls, weight, waiting, retryAfterMs], [40, 160, 0, 0])

const { held } = await other.query({ name: `${name}:calls` })
assert.ok(held.every(({ rateLimiter }) => rateLimiter === name))
assert.equal(
  held.reduce((sum, { permits }) => sum + permits, 0),
  40,
)

await limiter.pause(600_000)
await one.close()
const result = await peer.tryUsing(assert.fail)
assert.ok(!result.ran && result.retryAfterMs > 500_000)
await other.close()

const stub: ControllableRateLimiter = {
  using: limiter.using,
  tryUsing: limiter.tryUsing,
  pause: async () => {},
  status: async () => ({ calls: 0, weight: 0, waiting: 0, retryAfterMs: 0 }),
}
assert.equal((await stub.status()).calls, 0)
console.log('ok')
