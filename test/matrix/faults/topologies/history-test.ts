/** Runs a history as a test: for a few seconds, concurrently with other tests. `npm run test:histories` does the long runs. */

import { expect, inject, type TestContext } from 'vitest'
import { parseSeed } from '../../../support/util/random.mjs'
import { runHistory } from './run.js'
import type { Deployment, Topology } from './topology.js'

const FAULTS_MS = 8_000
/** Next to four other test files the processes get a tenth of the machine, but `recoverMs` assumes that they have all of it. */
const RECOVERY_FACTOR = 3

/** The pause between locks. At full speed, these runs took half of the machine away from all other tests. */
const THINK_MS = [20, 100] as const

/** The timeout of a {@link runHistoryTest} test: the faults, plus startup, recovery and checking. */
export const HISTORY_TEST_TIMEOUT_MS = FAULTS_MS + 240_000

/** Runs a history on a topology. Fails with the violations and the seed that reproduces the faults. */
export async function runHistoryTest<S extends Deployment>(topology: Topology<S>, { skip }: TestContext): Promise<void> {
  const program = inject('redisProgram')
  if (program.path === null) return skip(program.reason)
  const options = { seed: parseSeed(), durationMs: FAULTS_MS, recoveryFactor: RECOVERY_FACTOR, thinkMs: THINK_MS }
  const { summary, violations, historyFile } = await runHistory(topology, options)
  console.info(summary)
  expect(violations.slice(0, 20), `${violations.length} violations on ${summary}\nhistory: ${historyFile}`).toEqual([])
}
