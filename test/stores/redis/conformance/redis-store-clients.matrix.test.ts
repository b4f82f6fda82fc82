// Repeats test/stores/redis/conformance/redis-store.ci.test.ts with external clients.

import { getLibrary, LIBRARIES } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'
import { testStores } from '../../../support/store/store-cases.js'

/** Runs the store contract on external single-server clients. One library represents each family. */

const redis = useRedis({ shared: true })
const libraryNames = ['ioredis 6', 'GLIDE', 'redis 3']

testStores(
  libraryNames.map((name) => getLibrary(LIBRARIES, name)),
  () => redis.port,
)
