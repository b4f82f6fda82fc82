import { BuiltinClient } from '../../../../src/store/redis/clients/builtin/client.js'
import { QuorumStore } from '../../../../src/store/redis/quorum/quorum-store.js'
import type { ConformanceCase } from '../../../../src/testing/conformance/case.js'
import { type StoreHarness, storeConformance } from '../../../../src/testing/conformance/store/suite.js'
import type { TestRedis } from '../../../support/servers/redis.js'
import { openPair, TEST_TIMINGS } from '../../../support/store/store-cases.js'
import { fillMemory } from './redis-store-suite.js'

/** The store conformance suite on independent servers. Each case gets its own prefix and two stores, which simulate two processes. */
export function quorumSuite(servers: readonly TestRedis[], overrides?: Partial<StoreHarness>): ConformanceCase[] {
  return storeConformance({
    ...TEST_TIMINGS,
    detectsDeadWaiters: true,
    polls: true,
    refusesLimits: 'several independent servers would grant more permits than there are',
    fillMemory: () => fillMemory(...servers),
    async open() {
      const opened = openPair((prefix) => openQuorumStore(servers, prefix))
      // Initialize the new prefix on the servers first. Other tests cover a server that lags behind during a query.
      for (const store of [opened.store, opened.peer]) await store.query({ name: 'warm' })
      return opened
    },
    ...overrides,
  })
}

export function openQuorumStore(servers: readonly TestRedis[], prefix: string): QuorumStore {
  const nodes = servers.map(({ host, port }) => {
    const label = `${host}:${port}`
    return { client: new BuiltinClient({ options: { socket: { host, port } }, label }), label }
  })
  return new QuorumStore({ nodes, prefix, ...TEST_TIMINGS })
}
