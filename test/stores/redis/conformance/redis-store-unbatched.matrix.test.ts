// Repeats test/stores/redis/conformance/redis-store.ci.test.ts with a client that does not batch.

import { useRedis } from '../../../support/servers/redis.js'
import { testCases } from '../../../support/store/store-cases.js'
import { redisStoreSuite } from './redis-store-suite.js'

testCases('one script call per operation', redisStoreSuite(useRedis({ shared: true }), 1))
