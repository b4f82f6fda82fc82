// Repeats test/histories/seeded.ci.test.ts with new seeds, on more topologies.

import { test } from 'vitest'
import { useWorkers } from '../support/processes/processes.js'
import { getTopology } from './all.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from './history-test.js'

useWorkers('file')

test.for(['sqlite', 'postgres-data-loss', 'cluster-slow', 'quorum-slow'])(
  'a random history with every fault has no violation on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) => runHistoryTest(getTopology(name), context, { everyFault: true }),
)

test.for(['sqlite-progress', 'postgres-progress', 'single-progress'])(
  'slow processes keep their locks and are served on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) => runHistoryTest(getTopology(name), context, { durationMs: 25_000, thinkMs: [0, 10] }),
)
