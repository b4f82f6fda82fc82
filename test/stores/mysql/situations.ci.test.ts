import { createPool } from 'mysql2/promise'
import { describe } from 'vitest'
import { BINARY_LOG_ARGS, toBlockableMysql } from '../../support/servers/blocks.js'
import { MYSQL_SERVERS, type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testSituations, UNKNOWN_CODE } from '../../support/store/situation-suite.js'

describe.each(MYSQL_SERVERS)('%s', (name) => {
  const mysql = useRecordServer<MysqlServer>(name, BINARY_LOG_ARGS)
  const query = (sql: string) => mysql.server.query(sql)

  testSituations({
    getPort: () => mysql.server.port,
    getUrl: (port) => mysql.server.url({ port }),
    openClient(url) {
      const client = createPool(url)
      return { client, query: () => client.query('SELECT 1'), close: () => client.end() }
    },
    async kill() {
      await mysql.server.stop()
      return () => mysql.server.start()
    },
    async makeReadOnly() {
      await query('SET GLOBAL read_only = 1')
      return () => query('SET GLOBAL read_only = 0')
    },
    getServer: () => toBlockableMysql(mysql.server),
    readOnlyCause: /read-only/,
    async failWrites() {
      const signal = `SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${UNKNOWN_CODE}, MESSAGE_TEXT = 'error ${UNKNOWN_CODE}'`
      for (const event of ['insert', 'update'])
        await query(`CREATE TRIGGER fail_${event} BEFORE ${event} ON halocksmith FOR EACH ROW ${signal}`)
      return () => query('DROP TRIGGER fail_insert; DROP TRIGGER fail_update')
    },
  })
})
