// @ts-check
/** A vitest instance, shared by all mutants, that runs the project's tests with substituted Lua scripts. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createVitest } from 'vitest/node'
import { requireAsImport } from '../../../scripts/require-as-import.mjs'

/** @typedef {Record<'batch' | 'markVoter', string>} Scripts the exports of the generated module */
/** @typedef {import('vitest/node').TestCase} TestCase */

const PROJECT = fileURLToPath(new URL('../../..', import.meta.url))
const MODULE = join(PROJECT, 'src/store/redis/scripts.generated.ts')
const CONFORMANCE_RUN = 'test/mutants/lua/conformance.run.ts'

/** Replaces the generated module. Each test file runs in a new process and therefore reads the current scripts. */
const SUBSTITUTE = `
import { readFileSync } from 'node:fs'
export const { batch, markVoter } = JSON.parse(readFileSync(process.env.HALOCKSMITH_SCRIPTS, 'utf8'))
`

/** @param {Scripts} original the unmodified scripts */
export async function createTestRunner(original) {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-mutants-'))
  const scriptsFile = join(dir, 'scripts.json')
  const mutantsFile = join(dir, 'mutants.json')
  Object.assign(process.env, { HALOCKSMITH_SCRIPTS: scriptsFile, HALOCKSMITH_MUTANTS: mutantsFile })
  /** @type {(testCase: TestCase) => void} */
  let onResult = () => {}
  const vitest = await createVitest(
    'test',
    {
      root: PROJECT,
      // The projects of vitest.config.mts would not get the plugin below.
      config: false,
      globalSetup: './test/support/global-setup.ts',
      testTimeout: 60_000,
      hookTimeout: 60_000,
      watch: false,
      include: ['test/{stores/redis,v2}/**/*.test.ts', CONFORMANCE_RUN],
      // A single failure may be flaky; a failure caused by a mutant repeats.
      retry: 1,
      maxWorkers: 1,
      // A case broken by a mutant usually waits for a timeout.
      maxConcurrency: 6,
      reporters: [{ onTestCaseResult: (testCase) => onResult(testCase) }],
    },
    { plugins: [requireAsImport, { name: 'other scripts', enforce: 'pre', load: (id) => (id === MODULE ? SUBSTITUTE : undefined) }] },
  )

  /**
   * @param {string} file
   * @param {number} bail stop after this many failures; 0 disables the limit
   */
  async function run(file, bail) {
    const specifications = await vitest.globTestSpecifications([file])
    if (specifications.length === 0) throw new Error(`test file not found: ${file}`)
    vitest.state.filesMap.clear()
    for (const { project } of specifications) project.config.bail = bail
    return vitest.runTestSpecifications(specifications)
  }

  /**
   * @param {string} file
   * @param {Scripts} scripts
   */
  async function runWithScripts(file, scripts) {
    writeFileSync(scriptsFile, JSON.stringify(scripts))
    for (let attempt = 1; attempt <= 3; attempt++) {
      const { testModules, unhandledErrors } = await run(file, 1)
      const failure = findFailure(testModules, unhandledErrors)
      // The cancellation triggered by `bail` can arrive late and cancel the next run instead.
      if (failure || !testModules.some((testModule) => [...testModule.children.allTests()].some(wasCanceled))) return failure
    }
    throw new Error(`${file} never ran to completion`)
  }

  return {
    /**
     * Runs the single-server conformance suite with the scripts of each job. Returns the jobs whose mutants were killed.
     *
     * @template {{ id: string, scripts: Scripts }} Job
     * @param {readonly Job[]} jobs
     * @param {(job: Job, killedBy: string) => void} report called as soon as a mutant is killed
     */
    async conformance(jobs, report) {
      /** @type {Set<Job>} */
      const killed = new Set()
      if (jobs.length === 0) return killed
      writeFileSync(mutantsFile, JSON.stringify({ original, mutants: jobs }))
      let count = 0
      onResult = (testCase) => {
        count += 1
        const job = jobs.find(({ id }) => id === testCase.name)
        const killedBy = testCase.meta().killedBy
        if (!job || killedBy === undefined) return
        killed.add(job)
        report(job, killedBy)
      }
      const { testModules, unhandledErrors } = await run(CONFORMANCE_RUN, 0)
      onResult = () => {}
      if (count < jobs.length) throw new Error(`only ${count} of ${jobs.length} were run: ${findFailure(testModules, unhandledErrors)}`)
      return killed
    },

    /**
     * Runs test files in order until one fails with `scripts` but passes with the original scripts. Returns the name of the failed test.
     *
     * @param {readonly string[]} files
     * @param {Scripts} scripts
     */
    async findKillingTest(files, scripts) {
      for (const file of files) {
        const failure = await runWithScripts(file, scripts)
        if (failure && !(await runWithScripts(file, original))) return `${file}: ${failure}`
      }
      return undefined
    },

    async close() {
      await vitest.close()
      rmSync(dir, { recursive: true })
    },
  }
}

/**
 * Whether a test did not run even though it was not explicitly skipped.
 *
 * @param {TestCase} testCase
 */
function wasCanceled(testCase) {
  const result = testCase.result()
  return result.state === 'pending' || (result.state === 'skipped' && result.note === undefined && testCase.options.mode === 'run')
}

/**
 * @param {import('vitest/node').TestModule[]} modules
 * @param {unknown[]} unhandled
 */
function findFailure(modules, unhandled) {
  const failed = modules.flatMap((testModule) => [...testModule.children.allTests('failed')])[0]
  if (failed) return failed.fullName
  // Load errors and failed hooks.
  const errors = modules.flatMap((testModule) => [testModule, ...testModule.children.allSuites()]).flatMap((suite) => suite.errors())
  const [error] = [...errors, ...unhandled]
  return error && /** @type {Error} */ (error).message
}
