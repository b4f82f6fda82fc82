import { describe } from 'vitest'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testConformance } from '../../support/store/record-suite.js'

describe.each(['mysql-mariadb', 'mysql-9'] as const)('%s', (name) => testConformance(useRecordServer(name)))
