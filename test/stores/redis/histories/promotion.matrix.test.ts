// Repeats test/histories/seeded.ci.test.ts with new seeds, on replicas that the clients promote.

import { describe, test } from 'vitest'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { PROMOTED_BY_CLIENTS, WITH_MIN_REPLICAS } from '../../../histories/replicas.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe.concurrent('four processes with four claims each survive server faults on', () => {
  test(PROMOTED_BY_CLIENTS.name, (context) => runHistoryTest(PROMOTED_BY_CLIENTS, context), HISTORY_TEST_TIMEOUT_MS)
  test(WITH_MIN_REPLICAS.name, (context) => runHistoryTest(WITH_MIN_REPLICAS, context), HISTORY_TEST_TIMEOUT_MS)
})
