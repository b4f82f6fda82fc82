// @ts-check
/** A copy of the project in a temporary directory, in which a fault can be planted and a test of CI can run. */

import { execFile } from 'node:child_process'
import { chmod, cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** @typedef {import('./faults.mjs').Fault} Fault */

const PROJECT = fileURLToPath(new URL('../../..', import.meta.url))
const CI_PROJECTS = ['unit', 'integration', 'tidy', 'ci*', 'timing'].map((name) => `--project=${name}`)
/** Only catches a hang. Each test also has its own timeout. */
const TIMEOUT_MS = 900_000

export class ProjectCopy {
  /** @type {{ path: string, text: string } | undefined} the file that has the fault, as it was before */
  #original

  /** @param {string} dir */
  constructor(dir) {
    this.dir = dir
  }

  /** Copies the working tree, which must have been built. */
  static async create() {
    const copy = new ProjectCopy(await mkdtemp(join(tmpdir(), 'halocksmith-planted-')))
    // Some tests run the package as another user.
    await chmod(copy.dir, 0o755)
    const { stdout } = await promisify(execFile)('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], { cwd: PROJECT })
    for (const file of stdout.split('\0').filter(Boolean))
      await cp(join(PROJECT, file), join(copy.dir, file)).catch((error) => error.code === 'ENOENT' || Promise.reject(error))
    // Some tests ask Git for the project's files.
    await promisify(execFile)('git', ['init', '--quiet'], { cwd: copy.dir })
    await symlink(join(PROJECT, 'node_modules'), join(copy.dir, 'node_modules'))
    // Some tests build the package, and the type checker would reject many faults for an unused variable.
    const config = join(copy.dir, 'tsconfig.json')
    await writeFile(config, (await readFile(config, 'utf8')).replace('"compilerOptions": {', '$& "noCheck": true,'))
    // Git ignores what the build has written there.
    for (const dir of ['src', 'dist']) await cp(join(PROJECT, dir), join(copy.dir, dir), { recursive: true })
    return copy
  }

  /**
   * Removes the previous fault, plants this one, and builds the package.
   *
   * @param {Fault} [fault]
   */
  async plant(fault) {
    if (this.#original) await writeFile(this.#original.path, this.#original.text)
    if (fault) {
      const path = join(this.dir, fault.file)
      this.#original = { path, text: await readFile(path, 'utf8') }
      await writeFile(path, this.#original.text.split(fault.code).join(fault.replacement))
    }
    await this.run(['test/mutants/planted/rebuild.mjs'])
  }

  /**
   * Runs the tests as CI does, until one fails.
   *
   * @param {Fault['foundBy']} tests
   * @returns {Promise<{ title: string, message: string } | undefined>} the failed test
   * @throws Error if no test has run
   */
  async findFailure({ file, title = '.', store = '' }) {
    const report = join(this.dir, 'report.json')
    await rm(report, { force: true })
    const selection = file.startsWith('test/package/') ? ['--config=test/package/vitest.config.mts'] : CI_PROJECTS
    const args = ['run', file, ...selection, `--testNamePattern=${title}`, '--bail=1', '--reporter=json', `--outputFile=${report}`]
    const env = { CI: 'true', HALOCKSMITH_FEWER_VERSIONS: '1', HALOCKSMITH_TEST_STORE: store }
    const error = await this.run(['node_modules/vitest/vitest.mjs', ...args], env).then(
      () => undefined,
      (/** @type {Error} */ error) => error,
    )
    /** @type {import('vitest/node').JsonTestResults} */
    const { testResults, numPassedTests } = JSON.parse(await readFile(report, 'utf8').catch((cause) => Promise.reject(error ?? cause)))
    const failed = testResults.flatMap(({ assertionResults }) => assertionResults).find(({ status }) => status === 'failed')
    if (failed) return { title: failed.fullName, message: failed.failureMessages?.[0]?.split('\n')[0] ?? '' }
    if (error || numPassedTests === 0) throw new Error(`no test of ${file} matches, or the run failed outside a test`, { cause: error })
    return undefined
  }

  /**
   * @param {string[]} args of Node.js
   * @param {NodeJS.ProcessEnv} [env]
   */
  run(args, env) {
    return promisify(execFile)(process.execPath, args, {
      cwd: this.dir,
      env: { ...process.env, ...env },
      timeout: TIMEOUT_MS,
      maxBuffer: 2 ** 28,
    })
  }

  remove() {
    return rm(this.dir, { recursive: true, force: true })
  }
}
