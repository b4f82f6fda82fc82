// Shares a rate limit and the lock of an owner between `import` and `require`.

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { createLocksmith } from 'halocksmith'
import { createRateLimiter } from 'halocksmith/rate-limit'

const require = createRequire(import.meta.url)
const limits = { windowMs: 60_000, maxCalls: 1 }

const first = createLocksmith({ url: process.env.REDIS_URL })
assert.equal(await createRateLimiter(first, 'provider', limits).using(() => 'called'), 'called')
await first.acquire('cart:7', { owner: 'run-42' })
await first.close()

const second = require('halocksmith').createLocksmith({ url: process.env.REDIS_URL })
const limiter = require('halocksmith/rate-limit').createRateLimiter(second, 'provider', limits)
assert.equal((await limiter.tryUsing(() => 'called')).ran, false)
const lock = await second.restore({ name: 'cart:7', owner: 'run-42' })
assert.deepEqual(await lock.release(), { released: true })
await second.close()
console.log('done')
