import { test } from 'vitest'
import { useWorkers } from '../support/processes/processes.js'
import { getTopology } from './all.js'
import { CI_OPTIONS, HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'

useWorkers('file')

test.concurrent.for(['sqlite-slow', 'single-data-loss', 'single-forgetful'])(
  'a random history with slow processes and lost locks has no violation on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) => runHistoryTest(getTopology(name), context, CI_OPTIONS),
)
