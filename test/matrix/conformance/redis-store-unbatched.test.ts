import { redisStoreSuite } from '../../conformance/redis-store-suite.js'
import { useRedis } from '../../support/servers/redis.js'
import { testCases } from '../../support/store/store-cases.js'

testCases('one script call per operation', redisStoreSuite(useRedis({ shared: true }), 1))
