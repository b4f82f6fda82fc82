import { describe } from 'vitest'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testConformance } from '../../support/store/record-suite.js'

describe.each(['mongodb-standalone', 'mongodb-replica-set'] as const)('%s', (name) => testConformance(useRecordServer(name)))
