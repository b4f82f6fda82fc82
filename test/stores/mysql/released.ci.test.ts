import { createPool, type Pool, type RowDataPacket } from 'mysql2/promise'
import { beforeAll, describe, onTestFinished } from 'vitest'
import { testRecordFleet } from '../../support/record-fleet.js'
import { type RecordedDatabase, testRecordedData } from '../../support/recorded-data.js'
import { MYSQL_SERVERS, type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { CREATE_COUNTER, transactOnPool } from '../../support/store/guard-suite.js'

/** Processes of a released version and of the current version share one table. */

const LOSE_WRITES = `CREATE TRIGGER lose BEFORE UPDATE ON halocksmith FOR EACH ROW
  IF NEW.value <> OLD.value THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205; END IF`

function openDatabase(url: string): RecordedDatabase<{ definition: string; rows: object[] }> {
  const pool = createPool(url)
  onTestFinished(() => pool.end())
  const query = async (sql: string) => (await pool.query<RowDataPacket[]>(sql))[0]
  return {
    getOptions: () => ({ url }),
    transact: (work) => transactOnPool(pool)(({ handle }) => work(handle)),
    loseWrites: () => query(LOSE_WRITES),
    async dump() {
      const rows = await query('SELECT * FROM halocksmith')
      if (rows.every((row) => row.reserved_until === 0)) return undefined
      const [table] = await query('SHOW CREATE TABLE halocksmith')
      return { definition: table?.['Create Table'], rows: rows.map((row) => ({ ...row, name: `${row.name}`, value: `${row.value}` })) }
    },
    async load({ definition, rows }) {
      await query(definition)
      for (const row of rows) await pool.query('INSERT INTO halocksmith SET ?', [row])
    },
  }
}

describe.each(MYSQL_SERVERS)('%s', (name) => {
  const target = useRecordServer<MysqlServer>(name)
  let pool: Pool
  let outside: object
  let databaseCount = 0
  beforeAll(async () => {
    pool = createPool(target.url)
    outside = await pool.getConnection()
    await target.server.query(CREATE_COUNTER)
    return () => pool.end()
  })

  async function createStore(): Promise<string> {
    const database = `app${databaseCount++}`
    // The collation is part of the recorded definition, and older servers do not know the defaults of newer ones.
    await target.server.query(`CREATE DATABASE ${database} COLLATE utf8mb4_general_ci`)
    return target.server.url({ database })
  }

  describe('3.5.3 and the current version', () => {
    testRecordFleet(target, createStore, () => ({ transact: transactOnPool(pool), outside }))
  })

  testRecordedData(name, async () => openDatabase(await createStore()))
})
