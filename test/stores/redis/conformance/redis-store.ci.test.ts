import { test } from 'vitest'
import { isLastToken, useRedis } from '../../../support/servers/redis.js'
import { expectOptionalFields } from '../../../support/store/optional-fields.js'
import { testCases } from '../../../support/store/store-cases.js'
import { openRedisStore, redisStoreSuite } from './redis-store-suite.js'

const redis = useRedis({ shared: true })

testCases('RedisStore with batching', redisStoreSuite(redis))

test('returns the optional reply fields', async () => {
  const store = openRedisStore(redis, 'parts:')
  await expectOptionalFields(store)
  await store.close()
  await redis.expectEmpty('parts:', isLastToken)
})
