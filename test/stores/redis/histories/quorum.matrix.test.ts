// Repeats test/histories/seeded.ci.test.ts with new seeds, on a quorum.

import { describe, test } from 'vitest'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../../histories/history-test.js'
import { QUORUM } from '../../../histories/quorum.js'
import { useWorkers } from '../../../support/processes/processes.js'

useWorkers('file')

describe('four processes with four claims each survive server faults on', () => {
  test(QUORUM.name, (context) => runHistoryTest(QUORUM, context), HISTORY_TEST_TIMEOUT_MS)
})
