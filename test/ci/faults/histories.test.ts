import { test } from 'vitest'
import { getTopology } from '../../matrix/faults/topologies/all.js'
import { CI_OPTIONS, HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../matrix/faults/topologies/history-test.js'
import { useWorkers } from '../../support/processes/processes.js'

useWorkers('file')

test.concurrent.for(['sqlite-slow', 'single-data-loss'])(
  'a random history with slow processes and lost locks has no violation on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) => runHistoryTest(getTopology(name), context, CI_OPTIONS),
)
