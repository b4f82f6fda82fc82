// @ts-check
/** Uses Stryker to mutate the TypeScript core, and runs each sampled mutant against the tests that cover it. */

import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Stryker } from '@stryker-mutator/core'
import { fromStrykerMutant } from './translate.mjs'

/** The code that decides which claims wait, which hold the lock, and for how long. */
const CORE = [
  'src/acquire/*.ts',
  'src/lease/*.ts',
  'src/locks/*.ts',
  'src/locksmith/**/*.ts',
  'src/store/documents/*.ts',
  'src/store/memory/*.ts',
  'src/store/redis/quorum/vote-tally.ts',
  'src/store/redis/protocol/replies.ts',
  'src/store/rules/*.ts',
  'src/util/**/*.ts',
]

/** @typedef {import('../mutant.mjs').Mutant} Mutant */
/** @typedef {import('../mutant.mjs').Result} Result */
/** @type {Partial<Record<string, import('../mutant.mjs').Outcome>>} any other Stryker status means that the mutant was not run */
const OUTCOMES = { Killed: 'killed', Timeout: 'timeout', Survived: 'survived', NoCoverage: 'survived' }

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @param {(result: Result) => void} report called for each result at the end of the run
 * @param {(mutant: Mutant) => boolean} isExpectedSurvivor whether the mutant is an expected survivor
 * @returns {Promise<Mutant[]>} all mutants, including those outside the sample
 * @throws Error if a test fails on the unmodified code
 */
export async function runTypeScriptMutants(selection, report, isExpectedSurvivor) {
  const { all, results } = await run(selection, true)
  // The cancellation triggered by `bail` can arrive late and cancel the next run instead, whose mutant then appears to survive.
  const unexpected = results.filter(({ outcome, mutant }) => outcome === 'survived' && !isExpectedSurvivor(mutant))
  for (const result of results) if (!unexpected.includes(result)) report(result)
  if (unexpected.length === 0) return all
  const retry = await run({ share: 0, only: unexpected.map(({ mutant }) => mutant.id) }, false)
  for (const result of retry.results) report(result)
  return all
}

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @param {boolean} bail whether to stop testing a mutant at the first failure
 * @returns {Promise<{ all: Mutant[], results: Result[] }>}
 */
async function run(selection, bail) {
  const here = (/** @type {string} */ path) => fileURLToPath(new URL(path, import.meta.url))
  // Path filters reduce the files to instrument and the tests to run. The file of an id is not known yet.
  const paths = selection.only.map((filter) => (filter.endsWith('.ts') ? filter : `${filter.replace(/\/$/, '')}/**/*.ts`))
  const mutateAll = paths.length === 0 || !selection.only.every((filter) => filter.startsWith('src/'))
  const stryker = new Stryker({
    mutate: mutateAll ? CORE : paths,
    testRunner: 'vitest',
    vitest: { configFile: here('vitest.config.mts') },
    coverageAnalysis: 'perTest',
    disableBail: !bail,
    // Code that runs at module load belongs to no single test, so each such mutant would need the whole suite.
    ignoreStatic: true,
    plugins: [fileURLToPath(import.meta.resolve('@stryker-mutator/vitest-runner')), here('chosen.mjs')],
    checkers: ['chosen'],
    concurrency: 2,
    timeoutMS: 5_000,
    reporters: ['progress-append-only'],
    tempDirName: join(tmpdir(), `halocksmith-stryker-${process.pid}`),
    ignorePatterns: ['bench', 'demo', 'docs'],
    // Stryker's type checks need the old TypeScript API, and vitest strips types by itself.
    tsconfigFile: 'none.json',
    disableTypeChecks: false,
    allowConsoleColors: false,
    warnings: { unknownOptions: false },
    ...{ selection },
  })
  /** @type {Result[]} */
  const results = []
  const all = (await stryker.runMutationTest()).map(({ status, killedBy, ...strykerMutant }) => {
    const location = { start: toZeroBased(strykerMutant.location.start), end: toZeroBased(strykerMutant.location.end) }
    const mutant = fromStrykerMutant({ ...strykerMutant, location }, readFileSync(strykerMutant.fileName, 'utf8'))
    const outcome = OUTCOMES[status]
    if (outcome !== undefined) results.push({ mutant, outcome, by: killedBy?.[0] })
    return mutant
  })
  return { all, results }
}

/**
 * Stryker's positions are one-based in results, but zero-based in checkers.
 *
 * @param {import('./translate.mjs').Position} position
 */
const toZeroBased = ({ line, column }) => ({ line: line - 1, column: column - 1 })
