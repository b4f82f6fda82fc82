import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { requireAsImport } from '../../../scripts/require-as-import.mjs'

/** Unit tests first: a mutant is done with at the first failure, and there it comes without a wait. */
class QuickestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification) =>
      ['unit', 'conformance', 'integration'].findIndex((kind) => moduleId.includes(`/${kind}/`))
    return files.toSorted((a, b) => rank(a) - rank(b))
  }
}

/**
 * The tests that reach the core in one process and take milliseconds: with time that they move by hand where it matters, on a real Redis where a whole
 * locksmith is looked at. Of the built package they need nothing but the program of the thread that renews leases.
 */
export default defineConfig({
  plugins: [requireAsImport],
  test: {
    include: [
      'test/unit/{acquire,fence,lease,locks,locksmith,options,util}/**/*.test.ts',
      'test/unit/store/**/*.test.ts',
      'test/conformance/{document,memory}-store.test.ts',
      'test/{,ci/}integration/{api,downgrade,file/loop,lead,once,once-results,operators,options,reentrant,reentrant-beside,sharing,using,web-locks,web-locks-arguments,web-locks-steal,web-locks-trouble}.test.ts',
    ],
    globalSetup: './test/support/global-setup.ts',
    testTimeout: 60_000,
    sequence: { sequencer: QuickestFirst },
  },
})
