import { limitInCi, SINCE_3_4 } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

// The matrix covers the earlier releases, and those without a new format.
testRollingDeploy(limitInCi(SINCE_3_4, 2))
