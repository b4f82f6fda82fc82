import { defineConfig } from 'vitest/config'

/**
 * Minutes of faults, the same cases for each client library and topology, and what starts many processes or a browser: `npm run test:all` has
 * them too, and so has whoever names a file (`npm test -- faults/cluster`).
 */
const LONG = 'test/long/**'
/** Keeps two cores busy by itself, and beside other files would time their load: `npm run test:all` runs it first, and alone. */
const ALONE = 'test/long/faults/file-killed.test.ts'

/** What is neither an option nor the value of one, behind the word `run`. */
const namesFiles = process.argv.slice(3).some((argument, i, all) => !argument.startsWith('-') && !all[i - 1]?.startsWith('-'))

export default defineConfig(({ mode }) => ({
  test: {
    include: ['test/{unit,conformance,integration,tidy,long}/**/*.test.ts'],
    exclude: namesFiles ? [] : [mode === 'all' ? ALONE : LONG],
    // Makes sure that there is a redis-server.
    globalSetup: './test/support/global-setup.ts',
    // A test file is a process: it can be killed, paused and searched for leaks without touching another.
    pool: 'forks',
    // Most tests wait for something most of the time: more of them at once than there are cores.
    maxWorkers: 4,
    // What has a limit of its own ends before these, on a slow machine too.
    testTimeout: 60_000,
    hookTimeout: 60_000,
    // A test that passes at the second attempt has shown a fault, not passed.
    retry: 0,
    reporters: ['default', './test/support/summary-reporter.ts'],
    coverage: {
      include: ['src/**/*.ts'],
      // The command line runs in processes of its own, which are not looked into.
      exclude: ['src/**/*.generated.ts', 'src/cli/**'],
      reporter: ['text', 'html'],
      thresholds: { lines: 95, branches: 90 },
    },
  },
}))
