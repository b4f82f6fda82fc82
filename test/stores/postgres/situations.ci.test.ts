import pg from 'pg'
import { toBlockablePostgres } from '../../support/servers/blocks.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { testSituations, UNKNOWN_CODE } from '../../support/store/situation-suite.js'
import { until } from '../../support/util/until.js'

// Without fsync, a grace period would follow each restart.
const postgres = usePostgres({ settings: { fsync: 'on' } })
const query = (sql: string) => postgres.server.query(sql)

async function setReadOnly(value: 'on' | 'off'): Promise<void> {
  await query(`ALTER SYSTEM SET default_transaction_read_only = ${value}`)
  await query('SELECT pg_reload_conf()')
  await until(async () => (await query('SHOW transaction_read_only'))[0].transaction_read_only === value)
}

testSituations({
  getPort: () => postgres.port,
  getUrl: (port) => postgres.server.url({ port }),
  openClient(connectionString) {
    const client = new pg.Pool({ connectionString }).on('error', () => {})
    return { client, query: () => client.query('SELECT 1'), close: () => client.end() }
  },
  async kill() {
    await postgres.server.stop()
    return () => postgres.server.start()
  },
  async makeReadOnly() {
    await setReadOnly('on')
    return () => setReadOnly('off')
  },
  readOnlyCause: /is read-only\..*default_transaction_read_only/,
  async failWrites() {
    await query(`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE SQLSTATE '${UNKNOWN_CODE}'; END $$`)
    await query('CREATE TRIGGER fail BEFORE INSERT OR UPDATE ON halocksmith.halocksmith EXECUTE FUNCTION fail()')
    return () => query('DROP FUNCTION fail CASCADE')
  },
  getServer: () => toBlockablePostgres(postgres.server),
  refusesUnknownErrors: true,
})
