// Repeats test/stores/redis/conformance/redis-store.ci.test.ts with the built-in Cluster client.

import { BuiltinClusterClient } from '../../../../src/store/redis/clients/builtin/cluster.js'
import type { RedisClient } from '../../../../src/store/redis/clients/client.js'
import { RedisStore } from '../../../../src/store/redis/redis-store.js'
import { storeConformance } from '../../../../src/testing/conformance/store/suite.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { ALL_CAPABILITIES, isExpectedResidue, openPair, TEST_TIMINGS, testCases } from '../../../support/store/store-cases.js'

/** The store conformance suite on a Redis Cluster, with and without support for sharded Pub/Sub in the client. */

const cluster = useCluster({ shared: true })

function createSuite(createClient: () => RedisClient) {
  return storeConformance({
    ...TEST_TIMINGS,
    ...ALL_CAPABILITIES,
    hintsOnly: true,
    open: async () =>
      openPair(
        (prefix) => new RedisStore({ client: createClient(), prefix, ...TEST_TIMINGS }),
        (prefix) => cluster.expectEmpty(prefix, isExpectedResidue),
      ),
  })
}

const createBuiltinClient = () => new BuiltinClusterClient({ seeds: cluster.seeds, options: {}, label: 'the cluster' })

/** A client without sharded Pub/Sub, which some libraries lack. */
function createUnshardedClient(): RedisClient {
  return new Proxy(createBuiltinClient(), {
    get(client, name) {
      if (name === 'subscribeSharded') return undefined
      const value = Reflect.get(client, name, client) as unknown
      return typeof value === 'function' ? value.bind(client) : value
    },
  })
}

testCases('built-in client', createSuite(createBuiltinClient))
testCases('client without sharded Pub/Sub', createSuite(createUnshardedClient))
