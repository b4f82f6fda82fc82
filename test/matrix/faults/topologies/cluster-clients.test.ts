import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { CLUSTER_IOREDIS, CLUSTER_NODE_REDIS } from './cluster.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'

useWorkers('file')

describe.concurrent('four processes with four claims each survive server faults on', () => {
  test(CLUSTER_NODE_REDIS.name, (context) => runHistoryTest(CLUSTER_NODE_REDIS, context), HISTORY_TEST_TIMEOUT_MS)
  test(CLUSTER_IOREDIS.name, (context) => runHistoryTest(CLUSTER_IOREDIS, context), HISTORY_TEST_TIMEOUT_MS)
})
