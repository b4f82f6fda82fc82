import { SINCE_3_4 } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

// The matrix covers the earlier releases.
testRollingDeploy(SINCE_3_4)
