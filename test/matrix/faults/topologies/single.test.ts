import { describe, test } from 'vitest'
import { useWorkers } from '../../../support/processes/processes.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'
import { SINGLE_VOLATILE } from './single.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  // `npm run test:histories` covers a server with persistence.
  test(SINGLE_VOLATILE.name, (context) => runHistoryTest(SINGLE_VOLATILE, context), HISTORY_TEST_TIMEOUT_MS)
})
