import { limitInCi, SINCE_3_4 } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

// The matrix covers the earlier releases.
testRollingDeploy(limitInCi(SINCE_3_4, 2))
