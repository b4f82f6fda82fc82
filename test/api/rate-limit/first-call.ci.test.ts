/** A new limiter has not measured its store yet. Each extension of its permit would be another write of the row that all processes share. */

import { expect, test, vi } from 'vitest'
import { createRateLimiter } from '../../../src/rate-limit/index.js'
import { Quota } from '../../../src/rate-limit/quota.js'
import { TcpProxy } from '../../support/servers/tcp-proxy.js'
import { describeEachStore } from '../../support/stores.js'

const LIMITS = { windowMs: 60_000, maxCalls: 100 }
const FIRST_MARGIN_MS = 256
/** The window and the safety margin of its lease. */
const MIN_LEASE_MS = 60_600

describeEachStore((store) => {
  test('the first permit has a margin of 256 ms, except in memory', async () => {
    const locksmith = store.create()
    const createSemaphore = locksmith.semaphore.bind(locksmith)
    const leasesMs: number[] = []
    locksmith.semaphore = (...args) => {
      const semaphore = createSemaphore(...args)
      const acquire: typeof semaphore.acquire = (options) => {
        leasesMs.push(options?.ttlMs as number)
        return semaphore.acquire(options)
      }
      return Object.create(semaphore, { acquire: { value: acquire } })
    }
    await createRateLimiter(locksmith, 'api', LIMITS).using(() => {})
    const marginMs = store.name === 'memory' ? 8 : FIRST_MARGIN_MS
    expect(leasesMs[0]).toBeGreaterThan(MIN_LEASE_MS + marginMs)
    expect(leasesMs[0]).toBeLessThan(MIN_LEASE_MS + marginMs + 25)
  })

  if (store.scope !== 'network') return

  test.each([4, 40])('%i ms from the store, the first call of a limiter extends no permit', async (roundTripMs) => {
    const url = new URL(store.url)
    const proxy = await TcpProxy.start(Number(url.port))
    proxy.delay(roundTripMs / 2)
    url.port = `${proxy.port}`
    if (url.protocol === 'mongodb:') url.search = 'directConnection=true'
    await using locksmith = store.create({ url: url.href })
    using extend = vi.spyOn(Quota.prototype, 'extend')
    const extensionCounts: number[] = []
    // A busy machine can delay any call beyond its margin.
    while (extensionCounts.length < 3) {
      extend.mockClear()
      const calledAtMs = performance.now()
      const delayMs = await createRateLimiter(locksmith, store.uniqueName(), LIMITS).using(() => performance.now() - calledAtMs)
      if (delayMs < FIRST_MARGIN_MS) extensionCounts.push(extend.mock.calls.length)
    }
    expect(extensionCounts).toEqual([0, 0, 0])
  })
})
