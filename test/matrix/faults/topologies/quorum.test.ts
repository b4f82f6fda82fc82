import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'
import { QUORUM } from './quorum.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(QUORUM.name, (context) => runHistoryTest(QUORUM, context), HISTORY_TEST_TIMEOUT_MS)
})
