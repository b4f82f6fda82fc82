// Repeats test/stores/mongodb/conformance.ci.test.ts with a standalone server.

import { useRecordServer } from '../../support/servers/record-servers.js'
import { testConformance } from '../../support/store/record-suite.js'

testConformance(useRecordServer('mongodb-standalone'))
