// Repeats test/package/setups.ci.test.ts with other clients and versions.

import { testSetups } from './test-setups.js'

testSetups('matrix')
