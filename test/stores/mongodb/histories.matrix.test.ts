// Repeats test/histories/seeded.ci.test.ts with new seeds, on MongoDB.

import { test } from 'vitest'
import { getTopology, TOPOLOGIES } from '../../histories/all.js'
import { HISTORY_TEST_TIMEOUT_MS, runHistoryTest } from '../../histories/history-test.js'
import { useWorkers } from '../../support/processes/processes.js'

useWorkers('file')

test.for(Object.keys(TOPOLOGIES).filter((name) => name.startsWith('mongodb')))(
  'a random history has no violation on %s',
  { timeout: HISTORY_TEST_TIMEOUT_MS },
  (name, context) =>
    runHistoryTest(getTopology(name), context, name.endsWith('progress') ? { durationMs: 25_000, thinkMs: [0, 10] } : { everyFault: true }),
)
