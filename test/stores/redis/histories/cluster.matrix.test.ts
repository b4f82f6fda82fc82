// Repeats test/histories/seeded.ci.test.ts with new seeds, on a Cluster.

import { describe, test } from 'vitest'
import { CLUSTER_BUILTIN } from '../../../histories/cluster.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(CLUSTER_BUILTIN.name, (context) => runHistoryTest(CLUSTER_BUILTIN, context), HISTORY_TEST_TIMEOUT_MS)
})
