import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import { RedisStore } from '../../../../src/store/redis/redis-store.js'
import type { ConformanceCase } from '../../../../src/testing/conformance/case.js'
import { type StoreHarness, storeConformance } from '../../../../src/testing/conformance/store/suite.js'
import { MODE_OPTIONS } from '../../../support/mode.mjs'
import type { TestRedis } from '../../../support/servers/redis.js'
import { ALL_CAPABILITIES, isExpectedResidue, openPair, TEST_TIMINGS } from '../../../support/store/store-cases.js'

/** The store conformance suite on a real server. Each case gets its own prefix and two stores, which simulate two processes. */
export function redisStoreSuite(redis: TestRedis, batchLimit?: number, overrides?: Partial<StoreHarness>): ConformanceCase[] {
  return storeConformance({
    ...TEST_TIMINGS,
    ...ALL_CAPABILITIES,
    detectsDeadWaiters: true,
    fillMemory: () => fillMemory(redis),
    open: async () =>
      openPair(
        (prefix) => openRedisStore(redis, prefix, batchLimit),
        (prefix) => redis.expectEmpty(prefix, isExpectedResidue),
      ),
    ...overrides,
  })
}

/** Makes the servers reject writes that need memory. Resolves to a function that lifts the limit. */
export async function fillMemory(...servers: TestRedis[]): Promise<() => Promise<void>> {
  const setMaxMemory = (bytes: number) => Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'maxmemory', bytes)))
  await setMaxMemory(1)
  return async () => void (await setMaxMemory(0))
}

export function openRedisStore(redis: TestRedis, prefix: string, batchLimit = MODE_OPTIONS.batchLimit as number | undefined): RedisStore {
  const client = new BuiltinClient({ options: { socket: { host: redis.host, port: redis.port } }, label: redis.url })
  return new RedisStore({ client, prefix, batchLimit, ...TEST_TIMINGS })
}
