// Repeats test/histories/seeded.ci.test.ts with earlier releases.

import { rmSync } from 'node:fs'
import { dirname } from 'node:path'
import { expect, test } from 'vitest'
import { useWorkers } from '../support/processes/processes.js'
import { RELEASES, unpackRelease } from '../support/released.js'
import { getTopology } from './all.js'
import { HISTORY_TEST_TIMEOUT_MS, skipWithoutServer } from './history-test.js'
import { runHistory } from './run.js'

/** Checks that the runs find real faults: 4ea823e starts holders with short leases, and derives the tokens of handoffs from the clock. */

useWorkers('file')

const SHORT_LEASE = 'short initial lease'
const LARGE_TOKEN = 'token of a former holder is too large'
/** A violation depends on timing, so the search continues with further seeds. */
const MAX_SEED = 10

test.for([
  // SQLite locks have no lease.
  { name: 'sqlite-slow', kinds: [LARGE_TOKEN] },
  { name: 'postgres-data-loss', kinds: [SHORT_LEASE, LARGE_TOKEN] },
  { name: 'single-data-loss', kinds: [SHORT_LEASE, LARGE_TOKEN] },
])('4ea823e violates the rules on $name', { timeout: MAX_SEED * HISTORY_TEST_TIMEOUT_MS }, async ({ name, kinds }, context) => {
  const topology = getTopology(name)
  skipWithoutServer(topology, context)
  const [module] = RELEASES.filter(({ commit }) => commit === '4ea823e').map(unpackRelease)
  const found: string[] = []
  const count = (kind: string) => found.filter((violation) => violation.startsWith(kind)).length
  const getMissing = () => kinds.filter((kind) => count(kind) === 0)
  for (let seed = 1; seed <= MAX_SEED && getMissing().length > 0; seed++) {
    const { summary, violations, historyFile } = await runHistory(topology, { seed, module, durationMs: 0, everyFault: true })
    if (historyFile !== undefined) rmSync(dirname(historyFile), { recursive: true })
    found.push(...violations)
    console.info(`${summary}\n  ${kinds.map((kind) => `${kind}: ${count(kind)}`).join(', ')}`)
  }
  expect(getMissing()).toEqual([])
})
