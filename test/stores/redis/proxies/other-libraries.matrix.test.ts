// Repeats test/stores/redis/proxies/applications.ci.test.ts with the other client libraries, and runs the conformance cases on them.

import { PROXY_KINDS, TWEMPROXY } from '../../../support/servers/shards.js'
import { testApplications } from './application-suite.js'
import { MATRIX_LIBRARIES } from './applications.js'
import { testConformance } from './conformance-suite.js'

for (const kind of PROXY_KINDS) testApplications(kind, MATRIX_LIBRARIES)
testConformance(TWEMPROXY, MATRIX_LIBRARIES)
