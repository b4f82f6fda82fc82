import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'
import { WITH_SENTINELS, WITHOUT_SENTINELS } from './replicas.js'

useWorkers('file')

describe.concurrent('four processes with four claims each survive server faults on', () => {
  test(WITH_SENTINELS.name, (context) => runHistoryTest(WITH_SENTINELS, context), HISTORY_TEST_TIMEOUT_MS)
  test(WITHOUT_SENTINELS.name, (context) => runHistoryTest(WITHOUT_SENTINELS, context), HISTORY_TEST_TIMEOUT_MS)
})
