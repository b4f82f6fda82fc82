import type { RedisClient } from '../../../src/store/redis/clients/client.js'
import { createOwnedClusterClient } from '../../../src/store/redis/clients/own/cluster.js'
import { RedisStore } from '../../../src/store/redis/redis-store.js'
import { storeConformance } from '../../../src/testing/store-conformance.js'
import { useCluster } from '../../support/servers/cluster.js'
import { ALL_PARTS, isTrace, openPair, TIMES, testCases } from '../../support/store/store-cases.js'

/** The engine's contract on a Cluster: over our own connections, and over a caller's, of which one can hear sharded messages and one can't. */

const cluster = useCluster({ shared: true })

function suite(makeClient: () => RedisClient) {
  return storeConformance({
    ...TIMES,
    ...ALL_PARTS,
    hintsOnly: true,
    open: async () =>
      openPair(
        (prefix) => new RedisStore({ client: makeClient(), prefix, ...TIMES }),
        (prefix) => cluster.expectEmpty(prefix, isTrace),
      ),
  })
}

const ownConnections = () => createOwnedClusterClient({ seeds: cluster.seeds, options: {}, describe: 'the cluster' })

/** A client without sharded messages, as some libraries are. */
function withoutSharded(): RedisClient {
  return new Proxy(ownConnections(), {
    get(client, name) {
      if (name === 'subscribeSharded') return undefined
      const value = Reflect.get(client, name, client) as unknown
      return typeof value === 'function' ? value.bind(client) : value
    },
  })
}

testCases('our own connections', suite(ownConnections))
testCases('without sharded messages', suite(withoutSharded))
