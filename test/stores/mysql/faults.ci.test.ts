import { describe } from 'vitest'
import { useRecordServer } from '../../support/servers/record-servers.js'
import { testBasics, testFaults } from '../../support/store/record-suite.js'

describe.each(['mysql-mariadb', 'mysql-9'] as const)('%s', (name) => {
  const target = useRecordServer(name)
  // store.ci.test.ts has the other server.
  if (name === 'mysql-9') describe('basics', () => testBasics(target))
  describe('faults', () => testFaults(target))
})
