// @ts-check
// Runs mutation tests on the Lua scripts and the TypeScript core, or the planted faults. See README.md.
//
//   node test/mutants/main.mjs [--quick | --times <n>] [<path or id> …]
//   node test/mutants/main.mjs --planted [<part of a name or path> …]

import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { installPackages } from '../../scripts/nested-packages.mjs'
import { runPlantedFaults } from './planted/run.mjs'
import { describeResult, getScore, reportPage, scoreTable } from './report.mjs'

/** @typedef {import('./mutant.mjs').Result} Result */

const HERE = fileURLToPath(new URL('.', import.meta.url))
const PAGE = fileURLToPath(new URL('results.md', import.meta.url))
/** The fraction of each language's mutants that is run. */
const SAMPLE_RATES = { lua: 0.05, typescript: 0.03 }
const QUICK_FACTOR = 0.4
const MIN_SCORE = 0.9

const { values, positionals: only } = parseArgs({
  options: { quick: { type: 'boolean', default: false }, times: { type: 'string', default: '1' }, planted: { type: 'boolean' } },
  allowPositionals: true,
})
if (values.planted) process.exit((await runPlantedFaults(only)) ? 0 : 1)

const times = values.quick ? QUICK_FACTOR : Number(values.times)
if (!(times > 0)) {
  console.error(`--times must be a positive number, received ${values.times}`)
  process.exit(2)
}
if (!installPackages(HERE, (line) => console.error(line))) process.exit(2)

const { luaMutants, runLuaMutants } = await import('./lua/run.mjs')
const { runTypeScriptMutants } = await import('./typescript/run.mjs')

/** @type {Record<string, Record<string, string>>} why each expected survivor cannot or need not be killed, by file and id */
const reasons = JSON.parse(readFileSync(new URL('survivors.json', import.meta.url), 'utf8'))
const reasonFor = (/** @type {import('./mutant.mjs').Mutant} */ { file, id }) => reasons[file]?.[id]
const isExpectedSurvivor = (/** @type {import('./mutant.mjs').Mutant} */ mutant) => reasonFor(mutant) !== undefined

/** @type {Result[]} */
const results = []
/** @param {Result} result */
const recordResult = (result) => {
  results.push(result)
  console.log(describeResult(result, reasonFor(result.mutant)))
}

const allLua = luaMutants({ share: 1, only: [] }).map(({ mutant }) => mutant)
const chosenLua = luaMutants({ share: SAMPLE_RATES.lua * times, only })
if (chosenLua.length > 0) await runLuaMutants(chosenLua, recordResult, isExpectedSurvivor)
const allTypeScript = await runTypeScriptMutants({ share: SAMPLE_RATES.typescript * times, only }, recordResult)

const isUnfiltered = only.length === 0
const allIds = new Set([...allLua, ...allTypeScript].map(({ id }) => id))
const listedSurvivors = Object.entries(reasons).flatMap(([file, ids]) => Object.keys(ids).map((id) => ({ file, id })))
const stale = isUnfiltered ? listedSurvivors.filter(({ id }) => !allIds.has(id)) : []
const unexplained = results.filter(({ outcome, mutant }) => outcome === 'survived' && !reasonFor(mutant))

console.log(`\n${scoreTable(results)}\n`)
for (const { file, id } of stale) console.log(`${file} has changed and mutant ${id} no longer exists: remove it from survivors.json`)
for (const result of unexplained) console.log(`survived without a reason in survivors.json: ${describeResult(result)}`)
if (isUnfiltered && times === 1) writeFileSync(PAGE, reportPage(results, allIds.size, reasonFor))
// The score of a partial sample is not meaningful, because a few equivalent mutants dominate it.
const isScoreTooLow = isUnfiltered && times >= 1 && getScore(results) < MIN_SCORE
// Always set the exit code, because the expected test failures have already made it nonzero.
process.exitCode = stale.length + unexplained.length > 0 || isScoreTooLow ? 1 : 0
