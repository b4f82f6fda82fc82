/**
 * Histories: processes contend for locks with random operations while servers, connections and processes fail, and what they did is judged.
 *
 *   npm run test:histories -- [topology …] [--seconds 30] [--seed N] [--keep]    a minute in all on one server; `all`: on every topology
 *   npm run test:histories -- --check FILE                                       judges a history that was written before
 */

import { parseArgs } from 'node:util'
import { readEvents } from '../../../support/histories/history.js'
import { judge } from '../../../support/histories/verdict.js'
import { killWorkers } from '../../../support/processes/processes.js'
import { seedFrom } from '../../../support/util/random.mjs'
import { TOPOLOGIES, topologyNamed } from './all.js'
import { runHistory } from './run.js'

/** Half a minute each. */
const BY_DEFAULT = ['single', 'single-in-order']
/** More than that is in the history. */
const MOST_SHOWN = 20

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seconds: { type: 'string', default: '30' }, seed: { type: 'string' }, keep: { type: 'boolean' }, check: { type: 'string' } },
})

function show(story: string, wrong: readonly string[], historyFile: string | undefined): void {
  console.log(story)
  if (wrong.length === 0) return console.log(`  all is well${historyFile === undefined ? '' : `; the history: ${historyFile}`}\n`)
  process.exitCode = 1
  console.log(`  WRONG, ${wrong.length} times:\n    ${wrong.slice(0, MOST_SHOWN).join('\n    ')}`)
  console.log(`  the history: ${historyFile}\n  judge it again: npm run test:histories -- --check ${historyFile}\n`)
}

async function runAll(): Promise<void> {
  const names = positionals.includes('all') ? Object.keys(TOPOLOGIES) : positionals.length > 0 ? positionals : BY_DEFAULT
  const topologies = names.map(topologyNamed)
  const seed = seedFrom(values.seed)
  const forMs = Number(values.seconds) * 1_000
  if (!(forMs > 0)) throw new Error(`--seconds is a number above 0, and not ${values.seconds}`)
  console.log(`seed ${seed}: the same faults and operations come again by --seed ${seed}\n`)
  for (const topology of topologies) {
    const { story, wrong, historyFile } = await runHistory(topology, { seed, forMs, keep: values.keep })
    // One that is left when a run has failed would keep this process alive.
    await killWorkers()
    show(story, wrong, historyFile)
  }
}

if (values.check === undefined) await runAll()
else {
  const verdict = judge(readEvents(values.check))
  show(verdict.summary, verdict.wrong, values.check)
}
