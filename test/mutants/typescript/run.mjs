// @ts-check
/** Uses Stryker to mutate the TypeScript core, and runs each sampled mutant against the tests that cover it. */

import { readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Stryker } from '@stryker-mutator/core'
import { Instrumenter } from '@stryker-mutator/instrumenter'
import { isSampled } from '../mutant.mjs'
import { fromStrykerMutant } from './translate.mjs'

/** The code that decides which claims wait, which hold the lock, and for how long. */
const CORE = [
  'src/acquire/',
  'src/lease/',
  'src/locks/',
  'src/locksmith/',
  'src/rate-limit/',
  'src/store/engine/documents/',
  'src/store/engine/optimistic/',
  'src/store/engine/records/',
  'src/store/memory/',
  'src/store/pools.ts',
  'src/store/redis/quorum/vote-',
  'src/store/redis/protocol/pool-records.ts',
  'src/store/redis/protocol/replies.ts',
  'src/store/engine/rules/',
  'src/util/',
]

/** @typedef {import('../mutant.mjs').Mutant} Mutant */
/** @typedef {import('../mutant.mjs').Result} Result */
/** @type {Partial<Record<string, import('../mutant.mjs').Outcome>>} any other Stryker status means that the mutant was not run */
const OUTCOMES = { Killed: 'killed', Timeout: 'timeout', Survived: 'survived', NoCoverage: 'survived' }

/**
 * @param {import('../mutant.mjs').Selection} selection
 * @param {(result: Result) => void} report called for each result at the end of the run
 * @returns {Promise<Mutant[]>} all mutants, including those outside the sample
 * @throws Error if a test fails on the unmodified code
 */
export async function runTypeScriptMutants(selection, report) {
  const all = await listMutants([...CORE, ...selection.only])
  const sample = all.filter(({ mutant }) => isSampled(mutant, selection))
  // The cancellation triggered by `bail` can arrive late and cancel the next run instead, whose mutant then appears to survive.
  const canceledIds = await run(sample, true, report)
  const canceled = sample.filter(({ mutant }) => canceledIds.includes(mutant.id))
  await run(canceled, false, report)
  return all.map(({ mutant }) => mutant)
}

/**
 * Returns each mutant with its range, in the syntax of Stryker's `mutate` option. Instrumenting whole files would slow down every test.
 *
 * @param {readonly string[]} prefixes of the files
 */
async function listMutants(prefixes) {
  const files = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .map((path) => `src/${path.replaceAll('\\', '/')}`)
    .filter((name) => name.endsWith('.ts') && prefixes.some((prefix) => name.startsWith(prefix)))
    .map((name) => ({ name, content: readFileSync(name, 'utf8'), mutate: true }))
  const logger = { debug() {}, info() {}, warn: console.warn, isDebugEnabled: () => false }
  const { mutants } = await new Instrumenter(logger).instrument(files, { plugins: null, excludedMutations: [], ignorers: [] })
  return mutants.map((mutant) => {
    const { start, end } = mutant.location
    const range = `${mutant.fileName}:${start.line + 1}:${start.column}-${end.line + 1}:${end.column}`
    return { mutant: fromStrykerMutant(mutant, readFileSync(mutant.fileName, 'utf8')), range }
  })
}

/**
 * @param {readonly { mutant: Mutant, range: string }[]} sample
 * @param {boolean} bail whether to stop testing a mutant at the first failure
 * @param {(result: Result) => void} report
 * @returns {Promise<string[]>} the ids of the mutants that were not reported, because some of their tests did not run
 */
async function run(sample, bail, report) {
  if (sample.length === 0) return []
  const here = (/** @type {string} */ path) => fileURLToPath(new URL(path, import.meta.url))
  const stryker = new Stryker({
    mutate: sample.map(({ range }) => range),
    testRunner: 'vitest',
    vitest: { configFile: here('vitest.config.mts'), related: false },
    coverageAnalysis: 'perTest',
    disableBail: !bail,
    // Code that runs at module load belongs to no single test, so each such mutant would need the whole suite.
    ignoreStatic: true,
    plugins: [fileURLToPath(import.meta.resolve('@stryker-mutator/vitest-runner')), here('chosen.mjs')],
    checkers: ['chosen'],
    concurrency: 2,
    // The initial run keeps the instrumented modules of every test file, which exceeds the default heap of 4 GB.
    testRunnerNodeArgs: ['--max-old-space-size=8192'],
    // A timeout counts as a kill, so it must not occur just because the machine is busy.
    timeoutMS: 20_000,
    dryRunTimeoutMinutes: 45,
    reporters: ['progress-append-only'],
    tempDirName: join(tmpdir(), `halocksmith-stryker-${process.pid}`),
    ignorePatterns: ['bench', 'demo', 'docs'],
    // Stryker's type checks need the old TypeScript API, and vitest strips types by itself.
    tsconfigFile: 'none.json',
    disableTypeChecks: false,
    allowConsoleColors: false,
    warnings: { unknownOptions: false },
    // A range also contains the mutants of its subexpressions.
    selection: { share: 0, only: sample.map(({ mutant }) => mutant.id) },
  })
  const canceledIds = []
  for (const { status, killedBy, coveredBy = [], testsCompleted = 0, ...strykerMutant } of await stryker.runMutationTest()) {
    const location = { start: toZeroBased(strykerMutant.location.start), end: toZeroBased(strykerMutant.location.end) }
    const mutant = fromStrykerMutant({ ...strykerMutant, location }, readFileSync(strykerMutant.fileName, 'utf8'))
    const outcome = OUTCOMES[status]
    if (bail && outcome === 'survived' && testsCompleted < coveredBy.length) canceledIds.push(mutant.id)
    else if (outcome !== undefined) report({ mutant, outcome, by: killedBy?.[0] })
  }
  return canceledIds
}

/**
 * Stryker's positions are one-based in results, but zero-based in checkers.
 *
 * @param {import('./translate.mjs').Position} position
 */
const toZeroBased = ({ line, column }) => ({ line: line - 1, column: column - 1 })
