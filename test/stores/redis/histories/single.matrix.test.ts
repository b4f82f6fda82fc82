// Repeats test/histories/seeded.ci.test.ts with new seeds.

import { describe, test } from 'vitest'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { SINGLE_VOLATILE } from '../../../histories/single.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  // `npm run test:histories` covers a server with persistence.
  test(SINGLE_VOLATILE.name, (context) => runHistoryTest(SINGLE_VOLATILE, context), HISTORY_TEST_TIMEOUT_MS)
})
