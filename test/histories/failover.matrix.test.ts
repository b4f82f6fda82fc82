// Repeats test/histories/seeded.ci.test.ts with new seeds, on servers that lose writes in a failover.

import { test } from 'vitest'
import { useWorkers } from '../support/processes/processes.js'
import { getTopology } from './all.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'

useWorkers('file')

test.for(['sentinels-lagging', 'cluster-lagging', 'postgres-lagging'])(
  'no lock has two holders through failovers on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) => runHistoryTest(getTopology(name), context, { durationMs: 25_000, thinkMs: [0, 10] }),
)
