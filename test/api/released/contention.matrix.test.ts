// Repeats test/api/released/contention.ci.test.ts with the earlier releases.

import { ON_ALL_STORES, SINCE_3_4 } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

testRollingDeploy(ON_ALL_STORES.filter((release) => !SINCE_3_4.includes(release)))
