import { byName, LIBRARIES } from '../../support/clients/libraries.js'
import { useRedis } from '../../support/servers/redis.js'
import { testStores } from '../../support/store/store-cases.js'

/** The engine's contract over callers' clients of one server: one library of each family, the others being alike to it. */

const redis = useRedis({ shared: true })
const chosen = ['ioredis 6', 'GLIDE', 'redis 3']

testStores(
  chosen.map((name) => byName(LIBRARIES, name)),
  () => redis.port,
)
