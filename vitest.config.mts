import { defineConfig } from 'vitest/config'
import { requireAsImport } from './scripts/require-as-import.mjs'

/** A project for the tests in these folders of `test/`. CONTRIBUTING.md says which command runs which. */
function project(name: string, folders: string, options: object = {}) {
  return {
    plugins: [requireAsImport],
    test: {
      name,
      include: [`test/${folders}/**/*.test.ts`],
      // A test file is a process: it can be killed, paused and searched for leaks without touching another.
      pool: 'forks',
      // Tests mostly wait, so more of them run at once than there are cores.
      maxWorkers: 4,
      // These only catch hangs.
      testTimeout: 60_000,
      hookTimeout: 60_000,
      // A test that passes at the second attempt has shown a fault, not passed.
      retry: 0,
      ...options,
    },
  }
}

/** Many tests provoke the library's warnings, and observe them as events. Printed, they would bury the summary. */
const QUIET = { execArgv: ['--disable-warning=HalocksmithWarning'] }

export default defineConfig({
  test: {
    projects: [
      // Starting a process takes longer than most files of unit tests, so they share processes.
      project('unit', 'unit', { ...QUIET, isolate: false, setupFiles: './test/support/reset-modules.ts' }),
      project('integration', '{conformance,integration}', QUIET),
      project('tidy', 'tidy'),
      project('ci', 'ci'),
      project('matrix', 'matrix'),
      // These depend on real time or keep both cores busy, so each runs alone.
      project('timing', 'timing', { maxWorkers: 1, sequence: { groupOrder: 1 } }),
    ],
    globalSetup: './test/support/global-setup.ts',
    reporters: ['default', './test/support/summary-reporter.ts'],
    coverage: {
      include: ['src/**/*.ts'],
      // The command line runs in child processes, which are not instrumented.
      exclude: ['src/**/*.generated.ts', 'src/cli/**'],
      reporter: ['text-summary', 'html'],
      thresholds: { lines: 95, branches: 90 },
    },
  },
})
