// @ts-check
/** Has Stryker make mutants of the TypeScript core, and run those that were chosen against the tests that reach them. */

import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Stryker } from '@stryker-mutator/core'
import { mutantOfStryker } from './translate.mjs'

/** What decides something: who waits, who holds, for how long. */
const CORE = [
  'src/acquire/*.ts',
  'src/lease/*.ts',
  'src/locks/*.ts',
  'src/locksmith/*.ts',
  'src/store/documents/*.ts',
  'src/store/memory/*.ts',
  'src/store/redis/quorum/ballot.ts',
  'src/store/redis/replies.ts',
  'src/store/rules/*.ts',
  'src/util/*.ts',
]

/** @typedef {import('../mutant.mjs').Mutant} Mutant */
/** @typedef {import('../mutant.mjs').Result} Result */
/** @type {Partial<Record<string, import('../mutant.mjs').Outcome>>} what Stryker says of the others: they were not run */
const OUTCOMES = { Killed: 'killed', Timeout: 'timeout', Survived: 'survived', NoCoverage: 'survived' }

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @param {(result: Result) => void} report called for each, at the end
 * @param {(mutant: Mutant) => boolean} mayLive whether there is a reason why no test notices it
 * @returns {Promise<Mutant[]>} all that there are, chosen or not
 * @throws Error when a test fails without any mutant
 */
export async function runTypeScriptMutants(selection, report, mayLive) {
  const { all, results } = await run(selection, true)
  // The word that ends a run at its first failure may come so late that it ends the next one instead, whose mutant then seems to survive.
  const doubtful = results.filter(({ outcome, mutant }) => outcome === 'survived' && !mayLive(mutant))
  for (const result of results) if (!doubtful.includes(result)) report(result)
  if (doubtful.length === 0) return all
  const again = await run({ share: 0, only: doubtful.map(({ mutant }) => mutant.id) }, false)
  for (const result of again.results) report(result)
  return all
}

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @param {boolean} bails whether the tests of a mutant end at the first failure
 * @returns {Promise<{ all: Mutant[], results: Result[] }>}
 */
async function run(selection, bails) {
  const here = (/** @type {string} */ path) => fileURLToPath(new URL(path, import.meta.url))
  // Fewer files to instrument, and only the tests that load them; where an id lies is not known yet.
  const paths = selection.only.map((one) => (one.endsWith('.ts') ? one : `${one.replace(/\/$/, '')}/**/*.ts`))
  const everywhere = paths.length === 0 || !selection.only.every((one) => one.startsWith('src/'))
  const stryker = new Stryker({
    mutate: everywhere ? CORE : paths,
    testRunner: 'vitest',
    vitest: { configFile: here('vitest.config.mts') },
    coverageAnalysis: 'perTest',
    disableBail: !bails,
    // What runs while a module loads is not reached by any test alone: it would take all of them.
    ignoreStatic: true,
    plugins: [fileURLToPath(import.meta.resolve('@stryker-mutator/vitest-runner')), here('chosen.mjs')],
    checkers: ['chosen'],
    concurrency: 2,
    timeoutMS: 5_000,
    reporters: ['progress-append-only'],
    tempDirName: join(tmpdir(), `halocksmith-stryker-${process.pid}`),
    ignorePatterns: ['bench', 'demo', 'docs'],
    // Its own type checks need TypeScript's old API; vitest takes the types away by itself.
    tsconfigFile: 'none.json',
    disableTypeChecks: false,
    allowConsoleColors: false,
    warnings: { unknownOptions: false },
    ...{ selection },
  })
  /** @type {Result[]} */
  const results = []
  const all = (await stryker.runMutationTest()).map(({ status, killedBy, ...found }) => {
    const location = { start: fromZero(found.location.start), end: fromZero(found.location.end) }
    const mutant = mutantOfStryker({ ...found, location }, readFileSync(found.fileName, 'utf8'))
    const outcome = OUTCOMES[status]
    if (outcome !== undefined) results.push({ mutant, outcome, by: killedBy?.[0] })
    return mutant
  })
  return { all, results }
}

/**
 * In results Stryker counts from 1, as editors do; before, from 0.
 *
 * @param {import('./translate.mjs').Position} position
 */
const fromZero = ({ line, column }) => ({ line: line - 1, column: column - 1 })
