// Repeats test/stores/postgres/histories.ci.test.ts with new seeds.

import { test } from 'vitest'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../histories/history-test.js'
import { POSTGRES } from '../../histories/postgres.js'
import { useWorkers } from '../../support/processes/processes.js'

useWorkers('file')

test(`four processes with four claims each survive server faults on ${POSTGRES.name}`, {
  timeout: HISTORY_TEST_TIMEOUT_MS,
}, async (context) => {
  await runHistoryTest(POSTGRES, context)
})
