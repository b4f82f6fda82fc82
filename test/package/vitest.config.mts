import { defineConfig } from 'vitest/config'
import { requireAsImport } from '../../scripts/require-as-import.mjs'

/** Tests of the packed package: the `.ci` files, or with `--mode matrix` the `.matrix` files. */
export default defineConfig(({ mode }) => ({
  plugins: [requireAsImport],
  test: {
    include: [`test/package/*.${mode === 'matrix' ? 'matrix' : 'ci'}.test.ts`],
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
