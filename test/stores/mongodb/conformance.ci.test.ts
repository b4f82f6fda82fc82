import { useRecordServer } from '../../support/servers/record-servers.js'
import { testConformance } from '../../support/store/record-suite.js'

testConformance(useRecordServer('mongodb-replica-set'))
