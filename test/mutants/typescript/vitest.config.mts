import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { requireAsImport } from '../../../scripts/require-as-import.mjs'

/** Runs unit tests first: the first failure kills a mutant, and unit tests fail without waiting. */
class FastestFirstSequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) =>
      ['unit', 'testing', 'stores', 'api'].findIndex((kind) => moduleId.includes(`/test/${kind}/`))
    return files.toSorted((a, b) => rank(a) - rank(b))
  }
}

/**
 * Fast, single-process tests of the core. They use a fake clock where timing matters, and a real Redis to test a whole locksmith. The only
 * part of the built package that they need is the renewal worker.
 */
export default defineConfig({
  plugins: [requireAsImport],
  test: {
    include: [
      'test/unit/{acquire,fence,lease,locks,locksmith,options,rate-limit,util}/**/*.test.ts',
      'test/unit/cli/output/owner-lines.test.ts',
      'test/unit/store/**/*.test.ts',
      'test/stores/{documents/conformance.ci,memory/conformance}.test.ts',
      'test/stores/records/{conformance.ci,engine,server-clock}.test.ts',
      'test/stores/redis/faults/quorum-votes.ci.test.ts',
      'test/stores/sqlite/event-loop.test.ts',
      'test/testing/{abandoned-stores,test-store}.test.ts',
      'test/api/locksmith/{api,events,lead,on-warning,once,once-keep-time,once-scheduled-results,once-shortened-interval,operators,printing,reentrant,using,web-locks/requests}.test.ts',
      'test/api/{locks/{downgrade,idempotent,multiple-names,owners,shared-modes},options/validation,rate-limit/{control,pools,rate-limiter}}.test.ts',
      'test/api/locksmith/{once-results,reentrant-concurrent,web-locks/*}.ci.test.ts',
    ],
    exclude: [
      // Stryker runs tests in threads, where changing HOME does not affect `os.homedir()`.
      'test/unit/store/sqlite/url.test.ts',
      // These take too long for each mutant.
      'test/unit/rate-limit/{distance,long-window}.ci.test.ts',
      'test/unit/locksmith/once/large-results.ci.test.ts',
    ],
    globalSetup: './test/support/global-setup.ts',
    isolate: false,
    setupFiles: './test/support/reset-modules.ts',
    testTimeout: 60_000,
    sequence: { sequencer: FastestFirstSequencer },
  },
})
