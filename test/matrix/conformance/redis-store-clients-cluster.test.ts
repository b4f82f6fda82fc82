import { byName, CLUSTER_LIBRARIES } from '../../support/clients/libraries.js'
import { useCluster } from '../../support/servers/cluster.js'
import { testStores } from '../../support/store/store-cases.js'

/** The engine's contract over callers' clients of a Cluster: one library of each family. What our own connections are made of is node-redis. */

const cluster = useCluster({ shared: true })
const chosen = ['ioredis 6', 'GLIDE']

testStores(
  chosen.map((name) => byName(CLUSTER_LIBRARIES, name)),
  () => cluster.seeds,
  true,
)
