import { readdirSync, readFileSync } from 'node:fs'
import { defineConfig } from 'vitest/config'
import { nativeSources } from './scripts/native-sources.mjs'
import { requireAsImport } from './scripts/require-as-import.mjs'
import { MOCKS_MODULES } from './test/support/tiers.mjs'

/** The suffix of a file is its tier. These directories have a project or a configuration of their own within that tier. */
const OTHER_DIRECTORIES = ['test/{tidy,package,mutants}/**', '**/node_modules/**']

/** CONTRIBUTING.md says which command runs which project. */
function project(name: string, include: string | string[], options: object = {}) {
  return {
    plugins: [requireAsImport],
    test: {
      name,
      include: typeof include === 'string' ? [`test/${include}.test.ts`] : include,
      exclude: OTHER_DIRECTORIES,
      // By default, each test file has its own process, which can be killed, paused and checked for leaks without affecting other files.
      pool: 'forks',
      // Tests mostly wait, so more of them run at once than there are cores.
      maxWorkers: 4,
      // These only catch hangs.
      testTimeout: 60_000,
      hookTimeout: 60_000,
      // A retry would hide an intermittent bug.
      retry: 0,
      // Keeps transformed sources between runs. CI starts with an empty cache, and would only pay for writing it.
      experimental: { fsModuleCache: !process.env.CI },
      ...options,
    },
  }
}

const TEST_DIR = new URL('test/', import.meta.url)

/** The files of CI that mock or reset modules, which only Vitest's module runner can do. */
const MOCKING = readdirSync(TEST_DIR, { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.ci.test.ts') && !/^(tidy|package|mutants)\/|node_modules/.test(path))
  .filter((path) => MOCKS_MODULES.test(readFileSync(new URL(path, TEST_DIR), 'utf8')))
  .map((path) => `test/${path}`)

/** A project in which Node.js loads the sources. It leaves out the files that mock modules. */
function nativeProject(name: string, include: string | string[], options: object) {
  const { plugins, test } = project(name, include, options)
  return { plugins: [nativeSources, ...plugins], test: { ...test, exclude: [...test.exclude, ...MOCKING] } }
}

/** Many tests provoke the library's warnings, and observe them as events. Printed, they would bury the summary. */
const QUIET = { execArgv: ['--disable-warning=HalocksmithWarning'] }

/** Starting a process and loading the source takes longer than most files of `npm test`, so they share processes. */
const SHARED = { ...QUIET, isolate: false, setupFiles: './test/support/reset-modules.ts' }

const FAST = { ...SHARED, exclude: [...OTHER_DIRECTORIES, '**/*.{ci,matrix,timing}.test.ts'] }

/** Selects the entries of test/support/stores.ts on which a project runs `test/api`. The matrix narrows them to one store. */
const on = (stores: string) => ({ provide: { stores: `^(?=${process.env.HALOCKSMITH_TEST_STORE ?? ''})(${stores})$` } })

/** The same for `.ci` and `.matrix`, so that a file keeps its stores when it changes its tier. */
const ON_CI_STORES = on('memory|sqlite|redis|postgres')

/** With a URL, each locksmith on MongoDB starts a thread, which takes longer than most tests. `matrix-api` repeats them with the URL. */
const ON_RECORD_SERVERS = { provide: { ...on('mysql-mariadb|mongodb-replica-set').provide, sharesMongoClient: true } }

/** The files of `test/api` that check a promise. CI runs them on MySQL and MongoDB too, and the others on the engine that those share. */
const PROMISED_API = Array.from(
  readFileSync(new URL('promises.md', TEST_DIR), 'utf8').matchAll(/`(api\/\S+\.test\.ts)`/g),
  ([, path]) => `test/${path}`,
)

export default defineConfig({
  test: {
    projects: [
      nativeProject('unit', 'unit/**/*', FAST),
      nativeProject('integration', '**/*', { ...FAST, exclude: [...FAST.exclude, 'test/unit/**'], ...on('memory|sqlite|redis') }),
      project('tidy', 'tidy/*.ci', { exclude: [] }),
      nativeProject('ci', '**/*.ci', ON_CI_STORES),
      nativeProject('ci-api', 'api/**/*', { ...FAST, ...on('records|postgres') }),
      nativeProject('ci-record-api', PROMISED_API, { ...QUIET, ...ON_RECORD_SERVERS }),
      project('ci-mocking', MOCKING, QUIET),
      project('matrix', '**/*.matrix', { ...ON_CI_STORES, exclude: [...OTHER_DIRECTORIES, 'test/{lockfile,sdks,site,temporal}/**'] }),
      project('matrix-lockfile', 'lockfile/**/*.matrix', { testTimeout: 1_200_000 }),
      project('matrix-sdks', 'sdks/*.matrix', { ...QUIET, hookTimeout: 600_000 }),
      project('matrix-site', 'site/*.matrix', { testTimeout: 300_000, hookTimeout: 600_000 }),
      project('matrix-temporal', 'temporal/*.matrix', { testTimeout: 300_000, hookTimeout: 600_000, maxConcurrency: 20 }),
      project('matrix-api', 'api/**/*', { ...QUIET, exclude: ['test/api/released/**'], ...on('(mysql|mongodb)-.*') }),
      // These depend on real time or keep both cores busy, so each runs alone.
      nativeProject('timing', '**/*.timing', { maxWorkers: 1, sequence: { groupOrder: 1 } }),
    ],
    globalSetup: './test/support/global-setup.ts',
    reporters: ['default', './test/support/summary-reporter.ts'],
    coverage: {
      include: ['src/**/*.ts'],
      // The command line runs in child processes, which are not instrumented.
      exclude: ['src/**/*.generated.ts', 'src/cli/**'],
      reporter: ['text-summary', 'html'],
      // Otherwise one failed test discards the coverage of an hour's run.
      reportOnFailure: true,
      thresholds: { lines: 95, branches: 90 },
    },
  },
})
