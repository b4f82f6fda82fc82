/** Runs the MySQL example of docs/transactions.md with a transaction that fails, and then as printed on the same pool. */

import { createConnection, createPool, type PoolConnection } from 'mysql2/promise'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { getGuideExample } from '../../support/guides.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'

const target = useRecordServer<MysqlServer>('mysql-mariadb')
const create = useLocksmiths(target)

beforeEach(async () => {
  await target.server.query('CREATE OR REPLACE TABLE stock (id integer, amount integer)')
  await target.server.query('INSERT INTO stock VALUES (7, 10)')
})

/** Returns a function that runs the example's call of `using()`. Its pool has one connection, so each call gets that of the previous one. */
function createExample() {
  const pool = createPool({ uri: target.url, connectionLimit: 1 })
  onTestFinished(() => pool.end())
  const locksmith = create()
  return (replacements: Record<string, string> = {}, fail?: (connection: PoolConnection) => Promise<unknown>): Promise<void> => {
    const [call] = /^await locksmith\.using[\s\S]*?^}\)/m.exec(getGuideExample('transactions', 'MySQL', replacements))!
    return new Function('pool', 'locksmith', 'guard', 'fail', `return (async () => { ${call} })()`)(pool, locksmith, guard, fail)
  }
}

const FAIL_BEFORE_COMMIT = { 'await connection.commit()': 'await fail(connection)' }

test('after a statement has timed out, the next transaction does not commit the failed one', async () => {
  const run = createExample()
  const blocker = await createConnection(target.url)
  onTestFinished(() => blocker.end())
  await blocker.query("SELECT GET_LOCK('blocker', 0)")

  // mysql2 has no timeout for the rollback, which waits until the server has finished the statement.
  const timeOut = (connection: PoolConnection) =>
    connection.query({ sql: "SELECT GET_LOCK('blocker', 60)", timeout: 50 }).finally(() => blocker.query("DO RELEASE_LOCK('blocker')"))
  await expect(run(FAIL_BEFORE_COMMIT, timeOut)).rejects.toMatchObject({ code: 'PROTOCOL_SEQUENCE_TIMEOUT' })

  await run()
  expect(await target.server.query('SELECT amount FROM stock')).toEqual([{ amount: 9 }])
})

test('after a failed rollback, the next transaction gets another connection', async () => {
  const run = createExample()
  const declined = new Error('Declined')

  // The server rejects ROLLBACK in an XA transaction, and leaves it open.
  const replacements = { ...FAIL_BEFORE_COMMIT, 'connection.beginTransaction()': `connection.query("XA START 'failed'")` }
  await expect(run(replacements, () => Promise.reject(declined))).rejects.toBe(declined)

  await run()
  expect(await target.server.query('SELECT amount FROM stock')).toEqual([{ amount: 9 }])
})
