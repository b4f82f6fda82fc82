// Repeats test/api/released/contention.ci.test.ts with the earlier releases.

import { ON_ALL_STORES } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

testRollingDeploy(ON_ALL_STORES.slice(0, -1))
