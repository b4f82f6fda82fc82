// Runs the setup examples on the pages of the MySQL and MongoDB stores.

import { describe, test } from 'vitest'
import { getGuideBlock } from '../support/guides.js'
import { type MysqlServer, useRecordServer } from '../support/servers/record-servers.js'
import { expectSetupToAcquire } from './setup-examples.js'

describe('mysql-mariadb', () => {
  const target = useRecordServer('mysql-mariadb')

  test('the setup acquires a lock as the documented user', async () => {
    const server = target.server as MysqlServer
    // The test server already has the database `app`.
    await server.query(getGuideBlock('mysql', 'Login', 'sql').replaceAll(' app', ' shop'))
    await expectSetupToAcquire('mysql', `mysql://user:password@127.0.0.1:${server.port}/shop`)
  })
})

describe('mongodb-standalone', () => {
  const target = useRecordServer('mongodb-standalone')

  test('the setup acquires a lock', () => expectSetupToAcquire('mongodb', target.url))
})
