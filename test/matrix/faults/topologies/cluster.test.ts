import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { CLUSTER_BUILTIN } from './cluster.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(CLUSTER_BUILTIN.name, (context) => runHistoryTest(CLUSTER_BUILTIN, context), HISTORY_TEST_TIMEOUT_MS)
})
