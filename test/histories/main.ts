/**
 * History tests: processes contend for locks with random operations while servers, connections and processes fail. The recorded history is
 * then checked.
 *
 *   npm run test:histories -- [topology …] [--seconds 30] [--seed N] [--keep]    default: five topologies; `all`: every topology
 *   npm run test:histories -- --module DIR/dist/index.mjs                        tests another build
 *   npm run test:histories -- sentinels-lagging --grace-ms 0                     must find two holders
 *   npm run test:histories -- --check FILE                                       checks an existing history
 */

import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { checkHistory } from '../support/histories/checker.js'
import { readEvents } from '../support/histories/history.js'
import { killWorkers } from '../support/processes/processes.js'
import { parseSeed } from '../support/util/random.mjs'
import { getTopology, TOPOLOGIES } from './all.js'
import { runHistory } from './run.js'

/** 30 seconds each. */
const DEFAULT_TOPOLOGIES = ['single', 'single-in-order', 'sqlite-slow', 'postgres-data-loss', 'single-data-loss']
/** Further violations are only in the history. */
const MAX_SHOWN = 20

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: 'string', default: '30' },
    seed: { type: 'string' },
    keep: { type: 'boolean' },
    check: { type: 'string' },
    module: { type: 'string' },
    'grace-ms': { type: 'string' },
  },
})

function printReport(summary: string, violations: readonly string[], historyFile: string | undefined): void {
  console.log(summary)
  if (violations.length === 0) return console.log(`  no violations${historyFile === undefined ? '' : `; history: ${historyFile}`}\n`)
  process.exitCode = 1
  console.log(`  FAILED with ${violations.length} violations:\n    ${violations.slice(0, MAX_SHOWN).join('\n    ')}`)
  console.log(`  history: ${historyFile}\n  to check it again: npm run test:histories -- --check ${historyFile}\n`)
}

async function runAll(): Promise<void> {
  const names = positionals.includes('all') ? Object.keys(TOPOLOGIES) : positionals.length > 0 ? positionals : DEFAULT_TOPOLOGIES
  const topologies = names.map(getTopology)
  const seed = parseSeed(values.seed)
  const module = values.module && pathToFileURL(values.module).href
  const durationMs = Number(values.seconds) * 1_000
  if (!(durationMs > 0)) throw new Error(`--seconds must be a number greater than 0, received ${values.seconds}`)
  const graceMs = values['grace-ms'] === undefined ? undefined : Number(values['grace-ms'])
  console.log(`seed ${seed}: pass --seed ${seed} to repeat the same faults and operations\n`)
  for (const topology of topologies) {
    const { summary, violations, historyFile } = await runHistory(topology, { seed, durationMs, keep: values.keep, module, graceMs })
    // A worker left over from a failed run would keep this process alive.
    await killWorkers()
    printReport(summary, violations, historyFile)
  }
}

if (values.check === undefined) await runAll()
else {
  const verdict = checkHistory(readEvents(values.check))
  printReport(verdict.summary, verdict.violations, values.check)
}
