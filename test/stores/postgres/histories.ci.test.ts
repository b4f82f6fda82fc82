import { test } from 'vitest'
import { getTopology } from '../../histories/all.js'
import { CI_OPTIONS, HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../histories/history-test.js'
import { useWorkers } from '../../support/processes/processes.js'

useWorkers('file')

// Not concurrent with the other stores: a `TcpProxy` would close at the end of whichever test started last.
test(
  'a random history with slow processes and lost locks has no violation on postgres-slow',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (context) => runHistoryTest(getTopology('postgres-slow'), context, CI_OPTIONS),
)
