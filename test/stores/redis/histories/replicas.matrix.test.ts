// Repeats test/histories/seeded.ci.test.ts with new seeds, on a primary with replicas.

import { describe, test } from 'vitest'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { WITH_SENTINELS, WITHOUT_SENTINELS } from '../../../histories/replicas.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe.concurrent('four processes with four claims each survive server faults on', () => {
  test(WITH_SENTINELS.name, (context) => runHistoryTest(WITH_SENTINELS, context), HISTORY_TEST_TIMEOUT_MS)
  test(WITHOUT_SENTINELS.name, (context) => runHistoryTest(WITHOUT_SENTINELS, context), HISTORY_TEST_TIMEOUT_MS)
})
