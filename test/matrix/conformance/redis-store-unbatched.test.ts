import { redisStoreSuite } from '../../conformance/redis-store-suite.js'
import { useRedis } from '../../support/servers/redis.js'
import { testCases } from '../../support/store/store-cases.js'

testCases('each operation in a call of its own', redisStoreSuite(useRedis({ shared: true }), 1))
