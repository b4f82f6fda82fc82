import { createPool, type Pool } from 'mysql2/promise'
import { beforeAll, describe } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { CREATE_COUNTER, testGuard, transactOnPool } from '../../support/store/guard-suite.js'
import { testReadOnly } from '../../support/store/read-only-suite.js'
import { testBasics } from '../../support/store/record-suite.js'

const mariadb = useRecordServer<MysqlServer>('mysql-mariadb')

describe('MariaDB', () => testBasics(mariadb))

describe('guard()', () => {
  let client: Pool
  let outside: object
  beforeAll(async () => {
    client = createPool(mariadb.url)
    outside = await client.getConnection()
    await mariadb.server.query(CREATE_COUNTER)
    return () => client.end()
  })
  testGuard(() => ({ guard, create: () => createLocksmith({ client }), transact: transactOnPool(client), outside }))
})

describe('a read-only server', () => testReadOnly(mariadb))
