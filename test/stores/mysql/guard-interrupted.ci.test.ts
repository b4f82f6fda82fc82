import { createPool } from 'mysql2/promise'
import { describe } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { MYSQL_SERVERS, useRecordServer } from '../../support/servers/record-servers.js'
import { transactOnPool } from '../../support/store/guard-suite.js'
import { testInterruptedGrant } from '../../support/store/interrupted-grant.js'

describe.each(MYSQL_SERVERS)('%s', (name) => {
  // The store's session must not inherit this setting.
  const target = useRecordServer(name, ['--autocommit=0'])
  testInterruptedGrant(target, (lock) => {
    const pool = createPool(target.url)
    return transactOnPool(pool)(({ handle }) => guard(lock, handle)).finally(() => pool.end())
  })
})
