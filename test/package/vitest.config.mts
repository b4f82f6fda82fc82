import { defineConfig } from 'vitest/config'
import { requireAsImport } from '../../scripts/require-as-import.mjs'

const MATRIX = 'test/package/*.matrix.test.ts'

/**
 * Tests of the packed package. They install runtimes and tools, so they are not part of `npm test`. Files that need a large installation
 * run only with `--mode matrix`.
 */
export default defineConfig(({ mode }) => ({
  plugins: [requireAsImport],
  test: {
    include: [mode === 'matrix' ? MATRIX : 'test/package/*.test.ts'],
    exclude: mode === 'matrix' ? [] : [MATRIX],
    globalSetup: ['./test/support/global-setup.ts', './test/package/install.ts'],
    pool: 'forks',
    // The tests mostly wait for other processes.
    maxWorkers: 3,
    maxConcurrency: 6,
    // Tests and hooks install packages, and start compilers, bundlers or test runners.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    retry: 0,
    reporters: ['default', './test/support/summary-reporter.ts'],
  },
}))
