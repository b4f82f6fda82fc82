// @ts-check
// Breaks the Lua scripts and the TypeScript core on purpose, in many small ways, and sees whether the tests notice. See README.md.
//
//   node test/mutants/main.mjs [--quick | --times <n>] [<path or id> …]

import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { installPackages } from '../../scripts/own-packages.mjs'
import { describeResult, reportPage, scoreOf, scoreTable } from './report.mjs'

/** @typedef {import('./mutant.mjs').Result} Result */

const HERE = fileURLToPath(new URL('.', import.meta.url))
const PAGE = fileURLToPath(new URL('../../docs/internals/mutants.md', import.meta.url))
/** Of all mutants of a language, how many are run. */
const SHARES = { lua: 0.05, typescript: 0.03 }
const QUICK = 0.4
const LEAST_SCORE = 0.9

const { values, positionals: only } = parseArgs({
  options: { quick: { type: 'boolean', default: false }, times: { type: 'string', default: '1' } },
  allowPositionals: true,
})
const times = values.quick ? QUICK : Number(values.times)
if (!(times > 0)) {
  console.error(`--times is a number above 0, not ${values.times}`)
  process.exit(2)
}
if (!installPackages(HERE, (line) => console.error(line))) process.exit(2)

const { luaMutants, runLuaMutants } = await import('./lua/run.mjs')
const { runTypeScriptMutants } = await import('./typescript/run.mjs')

/** @type {Record<string, Record<string, string>>} by file and id, why no test can or need notice */
const reasons = JSON.parse(readFileSync(new URL('survivors.json', import.meta.url), 'utf8'))
const reasonFor = (/** @type {import('./mutant.mjs').Mutant} */ { file, id }) => reasons[file]?.[id]
const mayLive = (/** @type {import('./mutant.mjs').Mutant} */ mutant) => reasonFor(mutant) !== undefined

/** @type {Result[]} */
const results = []
/** @param {Result} result */
const note = (result) => {
  results.push(result)
  console.log(describeResult(result, reasonFor(result.mutant)))
}

const everyLua = luaMutants({ share: 1, only: [] }).map(({ mutant }) => mutant)
const chosenLua = luaMutants({ share: SHARES.lua * times, only })
if (chosenLua.length > 0) await runLuaMutants(chosenLua, note, mayLive)
// Stryker's tests take half a minute to set up.
const isLua = (/** @type {string} */ part) => everyLua.some(({ id, file }) => id === part || file.startsWith(part))
const onlyLua = only.length > 0 && only.every(isLua)
const everyTypeScript = onlyLua ? [] : await runTypeScriptMutants({ share: SHARES.typescript * times, only }, note, mayLive)

const whole = only.length === 0
const known = new Set([...everyLua, ...everyTypeScript].map(({ id }) => id))
const noted = Object.entries(reasons).flatMap(([file, ids]) => Object.keys(ids).map((id) => ({ file, id })))
const stale = whole ? noted.filter(({ id }) => !known.has(id)) : []
const unexplained = results.filter(({ outcome, mutant }) => outcome === 'survived' && !reasonFor(mutant))

console.log(`\n${scoreTable(results)}\n`)
for (const { file, id } of stale)
  console.log(`${file} has changed, and with it the mutant ${id}: survivors.json needs no reason for it any more`)
for (const one of unexplained) console.log(`survived without a reason in survivors.json: ${describeResult(one)}`)
if (whole && times === 1) writeFileSync(PAGE, reportPage(results, known.size, reasonFor))
// Of a part of the sample the score says little: a few that nobody can notice make it good or bad.
const isBad = whole && times >= 1 && scoreOf(results) < LEAST_SCORE
// Also when all is well: the tests that failed, as they should, have set it.
process.exitCode = stale.length + unexplained.length > 0 || isBad ? 1 : 0
