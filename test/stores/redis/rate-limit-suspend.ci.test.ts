// The operating system reports the duration of a suspend only roughly, so the process may overestimate how much time has passed.

import { expect, test, vi } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'

const machine = vi.hoisted(() => ({ suspendedMs: 0 }))
vi.mock('../../../src/util/time/native-timers.js', async (original) => {
  const node = await original<typeof import('../../../src/util/time/native-timers.js')>()
  return { ...node, wallMs: () => node.wallMs() + machine.suspendedMs, uptimeMs: () => node.monotonicMs() + machine.suspendedMs }
})

const WINDOW_MS = 500
const redis = useRedis()
const open = useLocksmiths()

test('a system suspend does not end a short window early', async () => {
  const limiter = createRateLimiter(open({ url: redis.url }), 'api', { maxCalls: 1, windowMs: WINDOW_MS })
  const firstMs = await limiter.using(() => performance.now())
  machine.suspendedMs += WINDOW_MS
  expect((await limiter.using(() => performance.now())) - firstMs).toBeGreaterThanOrEqual(WINDOW_MS)
})
