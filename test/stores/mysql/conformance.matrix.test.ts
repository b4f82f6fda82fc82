// Repeats test/stores/mysql/conformance.ci.test.ts with MySQL instead of MariaDB.

import { useRecordServer } from '../../support/servers/record-servers.js'
import { testConformance } from '../../support/store/record-suite.js'

testConformance(useRecordServer('mysql-9'))
