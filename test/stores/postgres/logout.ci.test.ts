import { afterAll, beforeAll } from 'vitest'
import { usePostgres } from '../../support/servers/postgres.js'
import { defineLogoutTests } from '../../support/store/logout-suite.js'

const postgres = usePostgres()
const query = (sql: string) => postgres.server.query(sql)
let admin: Awaited<ReturnType<typeof postgres.server.connect>>
beforeAll(async () => void (admin = await postgres.server.connect()))
afterAll(() => admin.end())

defineLogoutTests({
  getUrl: () => postgres.url,
  countConnections: async () => (await query("SELECT FROM pg_stat_activity WHERE application_name LIKE 'halocksmith%'")).length,
  countAborted: async () => (await query('SELECT * FROM pg_stat_database')).reduce((sum, row) => sum + Number(row.sessions_abandoned), 0),
  countBlocked: async () => (await query('SELECT FROM pg_locks WHERE NOT granted')).length,
  lockTable: () => admin.query('BEGIN; LOCK TABLE halocksmith.halocksmith').then(() => () => admin.query('COMMIT')),
})
