// Repeats test/stores/redis/conformance/redis-store.ci.test.ts with external Cluster clients.

import { CLUSTER_LIBRARIES, getLibrary } from '../../../support/clients/libraries.js'
import { useCluster } from '../../../support/servers/cluster.js'
import { testStores } from '../../../support/store/store-cases.js'

/** Runs the store contract on external Cluster clients, one library per family. The built-in client already covers node-redis. */

const cluster = useCluster({ shared: true })
const libraryNames = ['ioredis 6', 'GLIDE']

testStores(
  libraryNames.map((name) => getLibrary(CLUSTER_LIBRARIES, name)),
  () => cluster.seeds,
  true,
)
