import { createPool, type Pool } from 'mysql2/promise'
import { beforeAll, describe, expect, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith } from '../../../src/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { CREATE_COUNTER, testGuard, transactOnPool } from '../../support/store/guard-suite.js'

describe.each([
  ['mysql-mariadb', ['--innodb-snapshot-isolation=ON']],
  ['mysql-9', []],
] as const)('%s %j', (name, args) => {
  const target = useRecordServer<MysqlServer>(name, args)
  const create = useLocksmiths(target)
  let client: Pool
  let outside: object
  beforeAll(async () => {
    client = createPool(target.url)
    outside = await client.getConnection()
    await target.server.query(CREATE_COUNTER)
    return () => client.end()
  })
  testGuard(() => ({ guard, create: () => createLocksmith({ client }), transact: transactOnPool(client), outside }))

  test('accepts a snapshot after which the store has created the guard row, or postponed its expiry', async () => {
    const lock = await create().acquire('first use')
    const readAndGuard = () => transactOnPool(client)(({ handle, read }) => read().then(() => guard(lock, handle)))
    await readAndGuard()
    await client.query("UPDATE halocksmith SET expires_at = (UNIX_TIMESTAMP() + 600) * 1000 WHERE name LIKE '%guard'")
    await readAndGuard()
  })

  test.runIf(args.length > 0)("leaves snapshot isolation on for the application's statements", async () => {
    const lock = await create().acquire('isolation')
    const stale = transactOnPool(client)(async ({ handle, read, write }) => {
      await read()
      await guard(lock, handle)
      await client.query('UPDATE counter SET amount = 5')
      await write(1)
    })
    await expect(stale).rejects.toMatchObject({ errno: 1020 })
  })

  test('lets one holder guard concurrent transactions, also a read-only one', async () => {
    const lock = await create().acquire('concurrent')
    await transactOnPool(client)(async ({ handle }: any) => {
      await handle.query('START TRANSACTION READ ONLY')
      await guard(lock, handle)
      await transactOnPool(client)((second) => guard(lock, second.handle))
    })
  })
})
