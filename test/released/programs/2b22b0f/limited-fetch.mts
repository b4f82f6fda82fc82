// The manual's limited fetch. A streamed reply keeps its slot until it ends, and a 429 pauses the limiter from inside a callback.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith } from 'halocksmith'
import { createRateLimiter } from 'halocksmith/rate-limit'

const stream = new TransformStream<Uint8Array, Uint8Array>()
const replies = [new Response(stream.readable), new Response(null, { status: 429, headers: { 'retry-after': '600' } })]
const fetch: typeof globalThis.fetch = async () => replies.shift() ?? assert.fail()

const locksmith = createLocksmith({ url: process.env.REDIS_URL })
const limiter = createRateLimiter(locksmith, randomUUID(), { windowMs: 3_600_000, maxCalls: 30, maxWeight: 20_000, concurrency: 1 })

function limitedFetch(url: string, init?: { body?: string; signal?: AbortSignal }): Promise<Response> {
  // About four characters per token, plus the longest reply that you allow.
  const weight = (init?.body?.length ?? 0) / 4 + 1_000
  return new Promise((resolve, reject) => {
    limiter
      .using({ weight, signal: init?.signal ?? undefined }, async () => {
        const response = await fetch(url, init)
        if (response.status === 429) {
          await limiter.pause(Number(response.headers.get('retry-after')) * 1_000 || 5_000)
        }
        if (response.body === null) return resolve(response)
        // The buffer lets a reply end even if it is never read.
        const buffer = new TransformStream({}, {}, { highWaterMark: Infinity })
        resolve(new Response(buffer.readable, response)) // The SDK starts to read.
        await response.body.pipeTo(buffer.writable) // Keeps the slot until the reply ends.
      })
      .catch(reject)
  })
}

const streamed = await limitedFetch('/chat', { body: 'four' })
assert.equal((await limiter.tryUsing(assert.fail)).ran, false)
const next = limitedFetch('/chat')
const writer = stream.writable.getWriter()
await writer.write(new TextEncoder().encode('reply'))
assert.equal(replies.length, 1)
await writer.close()
assert.equal(await streamed.text(), 'reply')

assert.equal((await next).status, 429)
const { calls, weight, retryAfterMs } = await limiter.status()
assert.deepEqual([calls, weight], [2, 2_001])
assert.ok(retryAfterMs > 500_000)
await assert.rejects(limitedFetch('/chat', { signal: AbortSignal.abort() }), { name: 'AbortError' })
await locksmith.close()
console.log('ok')
