// A new connection waits for the statement of the previous one. MariaDB hides a statement only during a race between its own threads, so
// these tests replace the rows of the process list. The server evaluates the store's query on them.

import { createPool, format } from 'mysql2'
import { expect, onTestFinished, test } from 'vitest'
import { MysqlConnection } from '../../../src/store/mysql/connection.js'
import { resolveMysqlOptions } from '../../../src/store/mysql/options.js'
import { type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'

const PROCESS_LIST = 'information_schema.processlist'
const GONE = '(SELECT 0 AS id, NULL AS command, NULL AS state, NULL AS info) AS list'
const WAITING = 'Waiting for semi-sync ACK from slave'

const mysql = useRecordServer<MysqlServer>('mysql-mariadb')

test.each([
  ['waits for a statement on its table', 'Query', WAITING, 'UPDATE `app`.`halocksmith` SET version = 1', true],
  ['waits for a statement whose text is hidden', 'Busy', WAITING, null, true],
  ['ignores a statement on another table', 'Query', WAITING, 'UPDATE `app`.`orders` SET total = 1', false],
  ['ignores an idle connection', 'Sleep', '', null, false],
  ['ignores a hidden statement that only waits for its client', 'Busy', 'Writing to net', null, false],
])('a new connection %s', async (_, command, state, info, waits) => {
  const pool = createPool(mysql.url)
  const connection = new MysqlConnection(resolveMysqlOptions({ client: pool }, {}, ''))
  onTestFinished(() => connection.close())
  const id = (await connection.query('SELECT CONNECTION_ID()'))[0]?.[0]
  const row = format('(SELECT ? AS id, ? AS command, ? AS state, ? AS info) AS list', [Number(id), command, state, info])

  let polls = 0
  pool.on('connection', (opened: any) => {
    const query = opened.query.bind(opened)
    const withRows = (sql: string) => sql.replace(PROCESS_LIST, () => (++polls === 1 ? row : GONE))
    opened.query = (sql: string, callback: unknown) => query(withRows(sql), callback)
  })

  const abandoned = connection.query('SELECT 1')
  connection.disconnect()
  await expect(abandoned).rejects.toThrow('did not respond')
  await connection.query('SELECT 1')
  expect(polls).toBe(waits ? 2 : 1)
})
