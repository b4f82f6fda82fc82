// @ts-check
/** Runs Lua mutants: generates the scripts module from each mutated source and runs the tests with it on a real Redis. */

import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { generate, LuaSourceError } from '../../../scripts/generate-lua.mjs'
import { isSampled } from '../mutant.mjs'
import { generateMutants } from './mutate.mjs'
import { createTestRunner } from './runner.mjs'
import { CONFORMANCE, getTests } from './tests.mjs'

/** @typedef {import('../mutant.mjs').Result} Result */
/** @typedef {import('../mutant.mjs').Mutant} Mutant */
/** @typedef {import('./mutate.mjs').LuaMutant} LuaMutant */
/** @typedef {import('./runner.mjs').Scripts} Scripts */

const PROJECT = fileURLToPath(new URL('../../..', import.meta.url))
const LUA = 'src/store/redis/lua/'

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @returns {LuaMutant[]}
 */
export function luaMutants(selection) {
  const files = readdirSync(join(PROJECT, LUA), { recursive: true, encoding: 'utf8' }).map((path) => path.replaceAll('\\', '/'))
  return files
    .filter((path) => path.endsWith('.lua'))
    .sort()
    .flatMap((path) => generateMutants(LUA + path, readFileSync(join(PROJECT, LUA, path), 'utf8')))
    .filter(({ mutant }) => isSampled(mutant, selection))
}

/**
 * Runs the conformance suite first, which kills most mutants quickly, and then test files for the remaining mutants.
 *
 * @param {readonly LuaMutant[]} mutants
 * @param {(result: Result) => void} report called as soon as each result is known
 * @param {(mutant: Mutant) => boolean} isExpectedSurvivor whether the mutant is an expected survivor
 */
export async function runLuaMutants(mutants, report, isExpectedSurvivor) {
  const original = await generateScripts()
  const jobs = []
  for (const { mutant, text } of mutants) {
    try {
      jobs.push({ mutant, id: mutant.id, scripts: await generateScripts(mutant, text), tests: getTests(mutant.file.slice(LUA.length)) })
    } catch (error) {
      if (!(error instanceof LuaSourceError)) throw error
      report({ mutant, outcome: 'killed', by: 'the build' })
    }
  }
  const tests = await createTestRunner(original)
  try {
    const inSuite = jobs.filter((job) => job.tests.includes(CONFORMANCE))
    const killed = await tests.conformance(inSuite, ({ mutant }, by) => report({ mutant, outcome: 'killed', by }))
    for (const job of jobs.filter((candidate) => !killed.has(candidate))) {
      const files = job.tests.filter((file) => file !== CONFORMANCE)
      let by = await tests.findKillingTest(files, job.scripts)
      // On a busy machine a timing-sensitive case can miss a mutant, so retry unexpected survivors once.
      if (by === undefined && inSuite.includes(job) && !isExpectedSurvivor(job.mutant)) {
        await tests.conformance([job], (_, name) => {
          by = name
        })
      }
      report(by === undefined ? { mutant: job.mutant, outcome: 'survived' } : { mutant: job.mutant, outcome: 'killed', by })
    }
  } finally {
    await tests.close()
  }
}

/**
 * Generates the scripts, optionally with one source file replaced.
 *
 * @param {Mutant} [mutant]
 * @param {string} [text] the mutated source of the mutant's file
 * @returns {Promise<Scripts>}
 */
async function generateScripts(mutant, text = '') {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-mutant-'))
  try {
    cpSync(join(PROJECT, LUA), dir, { recursive: true })
    if (mutant) writeFileSync(join(dir, mutant.file.slice(LUA.length)), text)
    const module = generate(dir).replaceAll(': string =', ' =')
    return { ...(await import(`data:text/javascript,${encodeURIComponent(module)}`)) }
  } finally {
    rmSync(dir, { recursive: true })
  }
}
