/** Runs a history as a test: for a few seconds, concurrently with other tests. `npm run test:histories` does the long runs. */

import { expect, inject, type TestContext } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../scripts/servers/postgres-server.mjs'
import { parseSeed } from '../support/util/random.mjs'
import { type RunOptions, runHistory } from './run.js'
import type { Deployment, Topology } from './topology.js'

const FAULTS_MS = 8_000
/** Next to four other test files the processes get a tenth of the machine, but `recoverMs` assumes that they have all of it. */
const TIMEOUT_FACTOR = 3

/** The pause between locks. At full speed, these runs took half of the machine away from all other tests. */
const THINK_MS = [20, 100] as const

/** The timeout of a {@link runHistoryTest} test: the faults, plus startup, recovery and checking. */
export const HISTORY_TEST_TIMEOUT_MS = FAULTS_MS + 240_000

/** Each fault occurs once. The safety rules do not depend on the machine's speed, and the time limits only catch hangs. */
export const CI_OPTIONS = { seed: 1, durationMs: 0, everyFault: true, timeoutFactor: 10, thinkMs: [0, 10] } as const

/** Skips the test if the topology's server is not installed. */
function skipWithoutServer({ store = 'redis' }: Pick<Topology, 'store'>, { skip }: TestContext): void {
  const program = inject('redisProgram')
  if (store === 'redis' && program.path === null) skip(program.reason)
  if (store === 'postgres' && findPostgres() === undefined) skip(NO_POSTGRES)
}

/** Runs a history on a topology. Fails with the violations and the seed that reproduces the faults. */
export async function runHistoryTest<S extends Deployment>(
  topology: Topology<S>,
  context: TestContext,
  overrides: Partial<RunOptions> = {},
): Promise<void> {
  skipWithoutServer(topology, context)
  const options = { seed: parseSeed(), durationMs: FAULTS_MS, timeoutFactor: TIMEOUT_FACTOR, thinkMs: THINK_MS, ...overrides }
  const { summary, violations, historyFile } = await runHistory(topology, options)
  console.info(summary)
  expect(violations.slice(0, 20), `${violations.length} violations on ${summary}\nhistory: ${historyFile}`).toEqual([])
}
