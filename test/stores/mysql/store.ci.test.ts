import { createPool, type Pool } from 'mysql2/promise'
import { beforeAll, describe, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { BATCH_MS, expectHeldDuringBatch } from '../../support/store/full-pool.js'
import { CREATE_COUNTER, testGuard, transactOnPool } from '../../support/store/guard-suite.js'
import { testReadOnly } from '../../support/store/read-only-suite.js'
import { testBasics } from '../../support/store/record-suite.js'

const mariadb = useRecordServer<MysqlServer>('mysql-mariadb')
const create = useLocksmiths(mariadb)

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

test("a batch that fills the application's pool takes no lock from its holder", async () => {
  const client = createPool({ uri: mariadb.url, connectionLimit: 2 })
  onTestFinished(() => client.end())
  const sleep = () => client.query('SELECT SLEEP(?)', [BATCH_MS / 1_000])
  await expectHeldDuringBatch(create({ client }), create(), 'import', () => Promise.all([sleep(), sleep()]))
})

describe('a read-only server', () => testReadOnly(mariadb))
