// Repeats test/histories/seeded.ci.test.ts with new seeds, on external Cluster clients.

import { describe, test } from 'vitest'
import { CLUSTER_IOREDIS, CLUSTER_NODE_REDIS } from '../../../histories/cluster.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe.concurrent('four processes with four claims each survive server faults on', () => {
  test(CLUSTER_NODE_REDIS.name, (context) => runHistoryTest(CLUSTER_NODE_REDIS, context), HISTORY_TEST_TIMEOUT_MS)
  test(CLUSTER_IOREDIS.name, (context) => runHistoryTest(CLUSTER_IOREDIS, context), HISTORY_TEST_TIMEOUT_MS)
})
