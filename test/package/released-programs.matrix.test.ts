// Repeats test/package/released-programs.ci.test.ts with the released packages.

import { RELEASES } from '../support/released.js'
import { testReleasedPrograms } from './test-released-programs.js'

// Shows that each program worked with the version for which it was written.
testReleasedPrograms(RELEASES.map((release) => ({ target: release.commit, release, commits: [release.commit] })))
