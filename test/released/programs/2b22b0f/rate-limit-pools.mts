// Two services share a large monthly quota. An operator reads the share of each, and frees one.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createLocksmith } from 'halocksmith'
import { createRateLimiter } from 'halocksmith/rate-limit'

const limits = { windowMs: 30 * 86_400_000, maxCalls: 5_000_000, maxWeight: 1_000_000 }

for (const url of [process.env.REDIS_URL, `file:${randomUUID()}`]) {
  const name = randomUUID()
  for (const [service, tokens] of Object.entries({ web: 4, batch: 7 })) {
    const locksmith = createLocksmith({ url, name: service })
    const limiter = createRateLimiter(locksmith, name, limits)
    for (let i = 0; i < 10; i++) await limiter.using({ weight: 10, actualWeight: () => tokens }, () => {})
    await locksmith.close()
  }

  const operator = createLocksmith({ url })
  const { held } = await operator.query({ name: `${name}:weight` })
  const getShares = (service: string) => held.filter(({ label }) => label === service)
  const getWeight = (service: string) => getShares(service).reduce((sum, { permits }) => sum + permits, 0)
  assert.deepEqual(['web', 'batch'].map(getWeight), [40, 70])
  for (const share of getShares('batch')) assert.equal(await operator.forceRelease(share.name, share), 1)
  const { calls, weight } = await createRateLimiter(operator, name, limits).status()
  assert.deepEqual([calls, weight], [20, 40])
  await operator.close()
}
console.log('ok')
