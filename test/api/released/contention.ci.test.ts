import { ON_ALL_STORES } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

// The latest release. The matrix covers the earlier ones.
testRollingDeploy(ON_ALL_STORES.slice(-1))
