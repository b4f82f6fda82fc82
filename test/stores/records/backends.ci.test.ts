import { describe } from 'vitest'
import { MongodbBackend } from '../../../src/store/mongodb/mongodb-backend.js'
import { resolveMongodbOptions } from '../../../src/store/mongodb/options.js'
import { MysqlBackend } from '../../../src/store/mysql/mysql-backend.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { backendConformance } from '../../../src/testing/conformance/backend/suite.js'
import { RECORD_SERVERS, useRecordServer } from '../../support/servers/record-servers.js'
import { testCases } from '../../support/store/store-cases.js'

describe.each(RECORD_SERVERS)('%s', (name) => {
  const target = useRecordServer(name)
  const open = () =>
    name.startsWith('mysql')
      ? new MysqlBackend(resolveMysqlOptions(target, {}, ''))
      : new MongodbBackend(resolveMongodbOptions(target, {}, ''))
  testCases('conformance', backendConformance(open))
})
