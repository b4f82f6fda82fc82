import { ON_ALL_STORES } from '../../support/released.js'
import { testRollingDeploy } from '../../support/rolling-deploy.js'

// CI covers the latest release.
testRollingDeploy(ON_ALL_STORES.slice(0, -1))
