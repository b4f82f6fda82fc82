import type { RedisClient } from '../../../src/store/redis/clients/client.js'
import { createOwnedClusterClient } from '../../../src/store/redis/clients/own/cluster.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import { storeConformance } from '../../../src/testing/store-conformance.js'
import { useCluster } from '../../support/servers/cluster.js'
import { ALL_PARTS, isTrace, openPair, TIMES, testCases } from '../../support/store/store-cases.js'

/** The store conformance suite on a Redis Cluster, with and without support for sharded Pub/Sub in the client. */

const cluster = useCluster({ shared: true })

function createSuite(createClient: () => RedisClient) {
  return storeConformance({
    ...TIMES,
    ...ALL_PARTS,
    hintsOnly: true,
    open: async () =>
      openPair(
        (prefix) => new RedisStore({ client: createClient(), prefix, ...TIMES }),
        (prefix) => cluster.expectEmpty(prefix, isTrace),
      ),
  })
}

const createBuiltinClient = () => createOwnedClusterClient({ seeds: cluster.seeds, options: {}, describe: 'the cluster' })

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
