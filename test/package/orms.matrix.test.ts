// Repeats test/package/orms.ci.test.ts with the other ORMs.

import { testLibraries } from './orms/test-libraries.js'

testLibraries('matrix')
