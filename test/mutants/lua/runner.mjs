// @ts-check
/** The project's tests, set up once for all mutants, with other scripts in the place of those in src/. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createVitest } from 'vitest/node'
import { requireAsImport } from '../../../scripts/require-as-import.mjs'

/** @typedef {Record<'batch' | 'markVoter' | 'setnx', string>} Scripts what the generated module exports */
/** @typedef {import('vitest/node').TestCase} TestCase */

const PROJECT = fileURLToPath(new URL('../../..', import.meta.url))
const MODULE = join(PROJECT, 'src/store/redis/scripts.generated.ts')
const CONFORMANCE_RUN = 'test/mutants/lua/conformance.run.ts'

/** What test files load in place of the generated module. Each has a process of its own, and so reads it anew. */
const SUBSTITUTE = `
import { readFileSync } from 'node:fs'
export const { batch, markVoter, setnx } = JSON.parse(readFileSync(process.env.HALOCKSMITH_SCRIPTS, 'utf8'))
`

/** @param {Scripts} original the scripts as they are */
export async function openTests(original) {
  const folder = mkdtempSync(join(tmpdir(), 'halocksmith-mutants-'))
  const scriptsFile = join(folder, 'scripts.json')
  const mutantsFile = join(folder, 'mutants.json')
  Object.assign(process.env, { HALOCKSMITH_SCRIPTS: scriptsFile, HALOCKSMITH_MUTANTS: mutantsFile })
  /** @type {(one: TestCase) => void} */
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
      include: ['test/{conformance,integration,ci,matrix}/**/*.test.ts', CONFORMANCE_RUN],
      // What fails once may have been the machine's doing; a mutant's is there again.
      retry: 1,
      maxWorkers: 1,
      // A case that a mutant breaks mostly waits for a timeout.
      maxConcurrency: 6,
      reporters: [{ onTestCaseResult: (one) => onResult(one) }],
    },
    { plugins: [requireAsImport, { name: 'other scripts', enforce: 'pre', load: (id) => (id === MODULE ? SUBSTITUTE : undefined) }] },
  )

  /**
   * @param {string} file
   * @param {number} bail end after so many failures; 0: never
   */
  async function run(file, bail) {
    const specifications = await vitest.globTestSpecifications([file])
    if (specifications.length === 0) throw new Error(`there is no ${file}`)
    vitest.state.filesMap.clear()
    for (const { project } of specifications) project.config.bail = bail
    return vitest.runTestSpecifications(specifications)
  }

  /**
   * @param {string} file
   * @param {Scripts} scripts
   */
  async function failureWith(file, scripts) {
    writeFileSync(scriptsFile, JSON.stringify(scripts))
    for (let attempt = 1; attempt <= 3; attempt++) {
      const { testModules, unhandledErrors } = await run(file, 1)
      const failure = failureIn(testModules, unhandledErrors)
      // The word that ends a run at its first failure may come so late that it ends the next one instead.
      if (failure || !testModules.some((one) => [...one.children.allTests()].some(wasLeftOut))) return failure
    }
    throw new Error(`${file} was never run to its end`)
  }

  return {
    /**
     * Runs the conformance suite on one server with the scripts of each job; returns those that were noticed.
     *
     * @template {{ id: string, scripts: Scripts }} Job
     * @param {readonly Job[]} jobs
     * @param {(job: Job, by: string) => void} report called for each that is noticed, as soon as it is
     */
    async conformance(jobs, report) {
      /** @type {Set<Job>} */
      const noticed = new Set()
      if (jobs.length === 0) return noticed
      writeFileSync(mutantsFile, JSON.stringify({ original, mutants: jobs }))
      let count = 0
      onResult = (one) => {
        count += 1
        const job = jobs.find(({ id }) => id === one.name)
        const by = one.meta().noticedBy
        if (!job || by === undefined) return
        noticed.add(job)
        report(job, by)
      }
      const { testModules, unhandledErrors } = await run(CONFORMANCE_RUN, 0)
      onResult = () => {}
      if (count < jobs.length) throw new Error(`only ${count} of ${jobs.length} were run: ${failureIn(testModules, unhandledErrors)}`)
      return noticed
    },

    /**
     * Runs test files one after the other until one fails that does not fail with the scripts as they are; returns the name of the test.
     *
     * @param {readonly string[]} files
     * @param {Scripts} scripts
     */
    async firstNotice(files, scripts) {
      for (const file of files) {
        const failure = await failureWith(file, scripts)
        if (failure && !(await failureWith(file, original))) return `${file}: ${failure}`
      }
      return undefined
    },

    async close() {
      await vitest.close()
      rmSync(folder, { recursive: true })
    },
  }
}

/**
 * Whether a test was not run although nobody has skipped it.
 *
 * @param {TestCase} one
 */
function wasLeftOut(one) {
  const result = one.result()
  return result.state === 'pending' || (result.state === 'skipped' && result.note === undefined && one.options.mode === 'run')
}

/**
 * @param {import('vitest/node').TestModule[]} modules
 * @param {unknown[]} unhandled
 */
function failureIn(modules, unhandled) {
  const failed = modules.flatMap((one) => [...one.children.allTests('failed')])[0]
  if (failed) return failed.fullName
  // A file that does not load, a hook that fails.
  const errors = modules.flatMap((one) => [one, ...one.children.allSuites()]).flatMap((suite) => suite.errors())
  const [error] = [...errors, ...unhandled]
  return error && /** @type {Error} */ (error).message
}
