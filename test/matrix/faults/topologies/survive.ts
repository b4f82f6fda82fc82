/** A run as a test: for some seconds, beside other tests. `npm run test:histories` has the long ones. */

import { expect, inject, type TestContext } from 'vitest'
import { seedFrom } from '../../../support/util/random.mjs'
import { runHistory } from './run.js'
import type { Site, Topology } from './topology.js'

const FAULTS_MS = 8_000
/** Beside four other files the four processes have a tenth of the machine: what they promise is held to with it to themselves. */
const PATIENCE = 3

/** From one lock to the next: as fast as they can, the processes of these runs took half of the machine from all other tests. */
const THINK_MS = [20, 100] as const

/** What a test of {@link surviveFaults} may take: beside the faults, to start all, to settle, to look. */
export const RUN_MS = FAULTS_MS + 240_000

/** Runs a topology, and fails with all that went wrong and the seed by which its faults come again. */
export async function surviveFaults<S extends Site>(topology: Topology<S>, { skip }: TestContext): Promise<void> {
  const program = inject('redisProgram')
  if (program.path === null) return skip(program.reason)
  const options = { seed: seedFrom(), forMs: FAULTS_MS, patience: PATIENCE, thinkMs: THINK_MS }
  const { story, wrong, historyFile } = await runHistory(topology, options)
  console.info(story)
  expect(wrong.slice(0, 20), `${wrong.length} things are wrong with ${story}\nthe history is in ${historyFile}`).toEqual([])
}
